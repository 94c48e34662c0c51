// Shell FILE COMMAND… runs one command of Kafka's metadata shell, with that shell's reader, loader
// and commands. It replaces only the shell's main method, which has two races. That method can run
// the command before the image is published, and print nothing. And it waits forever if the loader
// has applied a snapshot's last records before the reader has seen the footer.
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.image.*;
import org.apache.kafka.image.loader.*;
import org.apache.kafka.metadata.util.SnapshotFileReader;
import org.apache.kafka.shell.command.Commands;
import org.apache.kafka.shell.state.*;

public class Shell {
    public static void main(String[] a) throws Exception {
        MetadataShellState state = new MetadataShellState();
        CompletableFuture<Void> published = new CompletableFuture<>();
        MetadataLoader.Builder builder = new MetadataLoader.Builder().setNodeId(-1).setHighWaterMarkAccessor(() -> OptionalLong.of(0));
        builder.setFaultHandler((message, cause) -> {
            RuntimeException e = new RuntimeException(message, cause);
            published.completeExceptionally(e);
            return e;
        });
        try (MetadataLoader loader = builder.build()) {
            // The reader has a high watermark once it is at the last batch. Closing it waits until
            // that batch is in the loader's queue, so the publisher comes after all records.
            try (SnapshotFileReader reader = new SnapshotFileReader(a[0], loader)) {
                reader.startup();
                while (reader.highWaterMark().isEmpty()) Thread.sleep(5);
            }
            loader.installPublishers(List.of(new MetadataShellPublisher(state) {
                @Override public void onMetadataUpdate(MetadataDelta delta, MetadataImage image, LoaderManifest manifest) {
                    super.onMetadataUpdate(delta, image, manifest);
                    published.complete(null);
                }
            }));
            published.get();
        }
        PrintWriter out = new PrintWriter(System.out, false, StandardCharsets.UTF_8);
        new Commands(false).parseCommand(Arrays.asList(a).subList(1, a.length)).run(Optional.empty(), out, state);
        out.flush();
    }
}
