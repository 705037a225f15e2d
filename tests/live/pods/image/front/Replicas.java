// Lists the rows in this DataNode's own sealed data files. A query cannot do that, because it reads the region's leader.
package org.apache.iotdb.rest;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.Stream;
import org.apache.tsfile.file.metadata.ChunkMetadata;
import org.apache.tsfile.file.metadata.IDeviceID;
import org.apache.tsfile.read.TsFileSequenceReader;
import org.apache.tsfile.read.common.BatchData;
import org.apache.tsfile.read.reader.IChunkReader;
import org.apache.tsfile.read.reader.chunk.ChunkReader;
import org.apache.tsfile.read.reader.chunk.TableChunkReader;

final class Replicas {
  private static final String[] VOLUMES = ("/iotdb/data " + System.getenv().getOrDefault("TSINFRA_DATA_VOLUMES", "")).split(" ");

  /** Maps each region ID to the timestamps of its rows, for the databases `root.plant*` and `plant*`. */
  static Map<String, Set<Long>> rows() throws IOException {
    Map<String, Set<Long>> regions = new TreeMap<>();
    // The layout is {sequence,unsequence}/DATABASE/REGION/PARTITION/FILE.
    for (Path file : sealedFiles()) {
      Set<Long> times = regions.computeIfAbsent(file.getParent().getParent().getFileName().toString(), id -> new TreeSet<>());
      try (TsFileSequenceReader reader = new TsFileSequenceReader(file.toString())) {
        for (IDeviceID device : reader.getAllDevices()) {
          for (IChunkReader chunk : chunks(reader, device)) {
            while (chunk.hasNextSatisfiedPage()) {
              for (BatchData page = chunk.nextPageData(); page.hasCurrent(); page.next()) {
                times.add(page.currentTime());
              }
            }
          }
        }
      }
    }
    return regions;
  }

  /** The chunks of the measurement `n`. A table's device stores their timestamps in chunks without a name. */
  private static List<IChunkReader> chunks(TsFileSequenceReader reader, IDeviceID device) throws IOException {
    Map<String, List<ChunkMetadata>> all = reader.readChunkMetadataInDevice(device);
    List<ChunkMetadata> values = all.getOrDefault("n", List.of());
    List<IChunkReader> chunks = new ArrayList<>();
    for (int at = 0; at < values.size(); at++) {
      chunks.add(
          all.containsKey("")
              ? new TableChunkReader(reader.readMemChunk(all.get("").get(at)), List.of(reader.readMemChunk(values.get(at))), null)
              : new ChunkReader(reader.readMemChunk(values.get(at))));
    }
    return chunks;
  }

  private static List<Path> sealedFiles() throws IOException {
    List<Path> files = new ArrayList<>();
    for (String volume : VOLUMES) {
      Path data = Path.of(volume, "datanode/data");
      try (Stream<Path> all = Files.walk(data)) {
        all.filter(file -> data.relativize(file).toString().matches("(un)?sequence/(root\\.)?plant.*\\.tsfile"))
            .filter(file -> Files.exists(Path.of(file + ".resource")))
            .forEach(files::add);
      }
    }
    return files;
  }
}
