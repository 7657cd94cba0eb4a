import jakarta.servlet.Servlet;
import java.net.InetSocketAddress;
import java.util.Map;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.Server;

/** Iceberg's own REST catalog on a port of loopback. Its classes are named as text, so that this compiles with Kafka's jars. */
public final class Catalog {
    private Catalog() {}

    public static void main(String[] arguments) throws Exception {
        Class<?> tables = Class.forName("org.apache.iceberg.inmemory.InMemoryCatalog");
        Object catalog = tables.getConstructor().newInstance();
        tables.getMethod("initialize", String.class, Map.class).invoke(catalog, "team", Map.of());
        Class<?> adapter = Class.forName("org.apache.iceberg.rest.RESTCatalogAdapter");
        Object routes = adapter.getConstructor(Class.forName("org.apache.iceberg.catalog.Catalog")).newInstance(catalog);
        Object servlet = Class.forName("org.apache.iceberg.rest.RESTCatalogServlet").getConstructor(adapter).newInstance(routes);
        ServletContextHandler handler = new ServletContextHandler();
        handler.addServlet(new ServletHolder((Servlet) servlet), "/*");
        Server server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])));
        server.setHandler(handler);
        server.start();
        server.join();
    }
}
