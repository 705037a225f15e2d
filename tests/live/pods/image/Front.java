// A DataNode of 2.0.1-beta that understands the statements by which members leave since 2.0.2.
//
// It runs in the DataNode's own process and stands before its REST service. `REMOVE DATANODE` and
// `REMOVE CONFIGNODE` become the calls that the tools of 2.0.1-beta make and that later releases make of
// the statement. `MIGRATE REGION` is passed on in the tree dialect, which alone takes it in 2.0.1-beta; later each
// dialect moves the regions of its own databases. `/replicas` lists the rows in this DataNode's files, for the tests.
// Everything else goes to the service as it is and comes back as it is. With `enable_https`, both connections use
// TLS with the service's key store.

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.iotdb.common.rpc.thrift.TConfigNodeLocation;
import org.apache.iotdb.common.rpc.thrift.TDataNodeLocation;
import org.apache.iotdb.common.rpc.thrift.TEndPoint;
import org.apache.iotdb.common.rpc.thrift.TSStatus;
import org.apache.iotdb.confignode.rpc.thrift.IConfigNodeRPCService;
import org.apache.iotdb.confignode.rpc.thrift.TDataNodeRemoveReq;
import org.apache.iotdb.confignode.rpc.thrift.TShowClusterResp;
import org.apache.iotdb.db.conf.rest.IoTDBRestServiceConfig;
import org.apache.iotdb.db.conf.rest.IoTDBRestServiceDescriptor;
import org.apache.iotdb.db.protocol.client.ConfigNodeClient;
import org.apache.iotdb.db.protocol.client.ConfigNodeClientManager;
import org.apache.iotdb.db.protocol.client.ConfigNodeInfo;
import org.apache.iotdb.db.service.DataNode;
import org.apache.thrift.TConfiguration;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.transport.TSocket;
import org.apache.thrift.transport.TTransport;
import org.apache.thrift.transport.layered.TFramedTransport;

public final class Front {
  private static final Pattern REMOVAL =
      Pattern.compile(
          "\\{\\s*\"sql\"\\s*:\\s*\"\\s*REMOVE\\s+(DATANODE|CONFIGNODE)\\s+(\\d+)\\s*;?\\s*\"",
          Pattern.CASE_INSENSITIVE);
  private static final Pattern MIGRATION =
      Pattern.compile("MIGRATE\\s+REGION\\s+\\d+\\s+FROM\\s+\\d+\\s+TO\\s+\\d+", Pattern.CASE_INSENSITIVE);
  /** What the statement answers for an id that no member has. */
  private static final int NO_SUCH_MEMBER = 305;
  private static final int NOT_THE_LEADER = 400;

  private final int port;
  private final int behind;
  /** Null if the service uses plain HTTP. */
  private volatile SSLContext tls;

  private Front(int port, int behind) {
    this.port = port;
    this.behind = behind;
  }

  /** Two ports, its own and the service's; the rest is for the DataNode. */
  public static void main(String[] args) {
    Front front = new Front(Integer.parseInt(args[0]), Integer.parseInt(args[1]));
    Thread watch = new Thread(front::followService, "front");
    watch.setDaemon(true);
    watch.start();
    DataNode.main(new String[] {"-s"});
  }

  /** The port is open while the service behind it is, as if it were the service's own. */
  private void followService() {
    try {
      while (true) {
        while (!serviceIsOpen()) {
          Thread.sleep(200);
        }
        HttpServer server = listen();
        server.setExecutor(Executors.newCachedThreadPool());
        server.createContext("/", this::answer);
        server.start();
        while (serviceIsOpen()) {
          Thread.sleep(500);
        }
        server.stop(0);
      }
    } catch (IOException | GeneralSecurityException | InterruptedException stopped) {
      System.err.println("the front has stopped: " + stopped);
    }
  }

  /** Opens the port with the service's protocol. The TLS context trusts only the service's own certificate. */
  private HttpServer listen() throws IOException, GeneralSecurityException {
    IoTDBRestServiceConfig config = IoTDBRestServiceDescriptor.getInstance().getConfig();
    if (!config.isEnableHttps()) {
      return HttpServer.create(new InetSocketAddress(port), 0);
    }
    char[] password = config.getKeyStorePwd().toCharArray();
    KeyStore store = KeyStore.getInstance(new File(config.getKeyStorePath()), password);
    KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(store, password);
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    HttpsURLConnection.setDefaultSSLSocketFactory(context.getSocketFactory());
    HttpsURLConnection.setDefaultHostnameVerifier((host, session) -> host.equals("127.0.0.1"));
    tls = context;
    HttpsServer server = HttpsServer.create(new InetSocketAddress(port), 0);
    server.setHttpsConfigurator(new HttpsConfigurator(context));
    return server;
  }

  private boolean serviceIsOpen() {
    try (Socket socket = new Socket()) {
      socket.connect(new InetSocketAddress("127.0.0.1", behind), 1000);
      return true;
    } catch (IOException closed) {
      return false;
    }
  }

  private void answer(HttpExchange exchange) throws IOException {
    // Without an answer from the service the connection just ends, as the service's own would.
    try (exchange) {
      byte[] asked = exchange.getRequestBody().readAllBytes();
      String text = new String(asked, StandardCharsets.UTF_8);
      Matcher removal = REMOVAL.matcher(text);
      Matcher migration = MIGRATION.matcher(text);
      String path = exchange.getRequestURI().getPath();
      if (path.equals("/replicas")) {
        new Answer(200, Replicas.rows().getBytes(StandardCharsets.UTF_8)).send(exchange);
      } else if (path.equals("/rest/table/v1/nonQuery") && migration.find()) {
        byte[] same = ("{\"sql\": \"" + migration.group() + "\"}").getBytes(StandardCharsets.UTF_8);
        ask(exchange, "/rest/v2/nonQuery", same).send(exchange);
      } else if (path.equals("/rest/v2/nonQuery") && removal.find()) {
        // The service judges the login by a statement for those who may look after a cluster.
        byte[] look = "{\"sql\": \"SHOW CLUSTER\"}".getBytes(StandardCharsets.UTF_8);
        Answer seen = ask(exchange, "/rest/v2/query", look);
        if (seen.status == 200 && new String(seen.body, StandardCharsets.UTF_8).contains("\"values\"")) {
          TSStatus done = remove(removal.group(1), Integer.parseInt(removal.group(2)));
          System.err.println(removal.group() + ": " + done);
          String why = done.message == null ? "" : done.message.replaceAll("[\"\\\\\\p{Cntrl}]", " ");
          String json = "{\"code\": " + done.code + ", \"message\": \"" + why + "\"}";
          seen = new Answer(200, json.getBytes(StandardCharsets.UTF_8));
        }
        seen.send(exchange);
      } else {
        ask(exchange, exchange.getRequestURI().toString(), asked).send(exchange);
      }
    }
  }

  private Answer ask(HttpExchange exchange, String path, byte[] body) throws IOException {
    URL url = new URL(tls == null ? "http" : "https", "127.0.0.1", behind, path);
    HttpURLConnection service = (HttpURLConnection) url.openConnection();
    service.setRequestMethod(exchange.getRequestMethod());
    for (String name : List.of("Authorization", "Content-Type", "Accept")) {
      String value = exchange.getRequestHeaders().getFirst(name);
      if (value != null) {
        service.setRequestProperty(name, value);
      }
    }
    if (body.length > 0) {
      service.setDoOutput(true);
      service.getOutputStream().write(body);
    }
    int status = service.getResponseCode();
    try (InputStream said = status < 400 ? service.getInputStream() : service.getErrorStream()) {
      return new Answer(status, said == null ? new byte[0] : said.readAllBytes());
    }
  }

  private static TSStatus remove(String kind, int id) {
    try (ConfigNodeClient leader =
        ConfigNodeClientManager.getInstance().borrowClient(ConfigNodeInfo.CONFIG_REGION_ID)) {
      TShowClusterResp cluster = leader.showCluster();
      if (kind.equalsIgnoreCase("DATANODE")) {
        List<TDataNodeLocation> leaving =
            cluster.getDataNodeList().stream()
                .filter(member -> member.getDataNodeId() == id)
                .collect(Collectors.toList());
        if (!leaving.isEmpty()) {
          return leader.removeDataNode(new TDataNodeRemoveReq(leaving)).getStatus();
        }
      } else {
        for (TConfigNodeLocation member : cluster.getConfigNodeList()) {
          if (member.getConfigNodeId() == id) {
            return removeConfigNode(member, cluster);
          }
        }
      }
      return new TSStatus(NO_SUCH_MEMBER).setMessage("there is no " + kind + " " + id);
    } catch (Exception failed) {
      return new TSStatus(NO_SUCH_MEMBER).setMessage(failed.toString());
    }
  }

  /** A DataNode's own client does not make this call, so each ConfigNode is told, until it was the leader. */
  private static TSStatus removeConfigNode(TConfigNodeLocation member, TShowClusterResp cluster) {
    TSStatus said = new TSStatus(NO_SUCH_MEMBER).setMessage("no ConfigNode takes it");
    for (TConfigNodeLocation told : cluster.getConfigNodeList()) {
      if (!"Running".equals(cluster.getNodeStatus().get(told.getConfigNodeId()))) {
        continue;
      }
      TEndPoint at = told.getInternalEndPoint();
      try (TTransport way = new TFramedTransport(new TSocket(new TConfiguration(), at.getIp(), at.getPort(), 10_000))) {
        way.open();
        TSStatus answer =
            new IConfigNodeRPCService.Client(new TBinaryProtocol(way)).removeConfigNode(member);
        if (answer.code != NOT_THE_LEADER) {
          return answer;
        }
      } catch (TException unreachable) {
        said.setMessage(said.message + "; " + at.getIp() + ": " + unreachable);
      }
    }
    return said;
  }

  private static final class Answer {
    private final int status;
    private final byte[] body;

    private Answer(int status, byte[] body) {
      this.status = status;
      this.body = body;
    }

    private void send(HttpExchange exchange) throws IOException {
      exchange.getResponseHeaders().set("Content-Type", "application/json");
      exchange.sendResponseHeaders(status, body.length == 0 ? -1 : body.length);
      exchange.getResponseBody().write(body);
    }
  }
}
