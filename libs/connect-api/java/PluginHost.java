import java.io.IOException;
import java.io.OutputStream;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;

/**
 * Runs the JARs of plugin.path for a worker of Ottla. Its arguments are the worker's plugin.path
 * and plugin.discovery; src/remote.rs describes the connections.
 */
final class PluginHost {
    private PluginHost() {}

    public static void main(String[] arguments) throws IOException {
        Path socket = Path.of(System.getenv("OTTLA_CONNECT_SOCKET"));
        Thread watcher = new Thread(() -> exitWithWorker(socket), "worker-watcher");
        watcher.setDaemon(true);
        watcher.start();
        try (ServerSocketChannel listener = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
            Loggers.start();
            Classes classes = new Classes(arguments[0], arguments[1]);
            listener.bind(UnixDomainSocketAddress.of(socket));
            while (true) {
                new Thread(new Session(listener.accept(), classes), "session").start();
            }
        } catch (IOException | RuntimeException | LinkageError error) {
            // A plugin's threads would keep a JVM alive that no longer listens.
            System.err.println(Errors.trace(error));
            Runtime.getRuntime().halt(1);
        }
    }

    /** Standard input is a pipe from the worker, which ends however the worker does. */
    private static void exitWithWorker(Path socket) {
        try {
            System.in.transferTo(OutputStream.nullOutputStream());
            Files.deleteIfExists(socket);
            Files.deleteIfExists(socket.resolveSibling("PluginHost.java"));
            Files.deleteIfExists(socket.getParent());
        } catch (IOException error) {
            System.err.println("Cannot remove " + socket.getParent() + ": " + error);
        } finally {
            Runtime.getRuntime().halt(0);
        }
    }
}
