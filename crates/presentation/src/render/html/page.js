"use strict";
// Expand the graph and the tables before printing. The fields of new objects stay collapsed.
addEventListener("beforeprint", () => {
  for (const folded of document.querySelectorAll("section > details")) folded.open = true;
});
// Highlight the incoming and outgoing edges of the box under the pointer.
for (const graph of document.querySelectorAll(".graph svg")) {
  const lines = [...graph.querySelectorAll("[data-ends]")];
  for (const box of graph.querySelectorAll("[data-box]")) {
    const near = lines.filter((line) => line.dataset.ends.split(" ").includes(box.dataset.box));
    box.addEventListener("pointerenter", () => near.forEach((line) => line.classList.add("near")));
    box.addEventListener("pointerleave", () => near.forEach((line) => line.classList.remove("near")));
  }
}
