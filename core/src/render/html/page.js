"use strict";
// Graph and tables are on paper even if they are folded; fields of new objects are not.
addEventListener("beforeprint", () => {
  for (const folded of document.querySelectorAll("section > details")) folded.open = true;
});
// A box shows what it waits for and what waits for it.
for (const graph of document.querySelectorAll(".graph svg")) {
  const lines = [...graph.querySelectorAll("[data-ends]")];
  for (const box of graph.querySelectorAll("[data-box]")) {
    const near = lines.filter((line) => line.dataset.ends.split(" ").includes(box.dataset.box));
    box.addEventListener("pointerenter", () => near.forEach((line) => line.classList.add("near")));
    box.addEventListener("pointerleave", () => near.forEach((line) => line.classList.remove("near")));
  }
}
