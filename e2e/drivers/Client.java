// What client.py does, by JDBC. Arguments: a URL, and the ledger's book.
import java.io.PrintStream;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.Locale;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;

class Client {
  static final String RUN = UUID.randomUUID().toString().replace("-", "");
  static final AtomicLong numbers = new AtomicLong();
  static volatile boolean stop;

  public static void main(String[] words) throws Exception {
    PrintStream book = new PrintStream(words[1]);
    book.println("{\"run\": \"" + RUN + "\"}");
    Thread[] clients = {
      new Thread(() -> work(words[0], book, true, 50)), new Thread(() -> work(words[0], book, false, 1000))
    };
    sun.misc.Signal.handle(new sun.misc.Signal("TERM"), signal -> stop = true);
    for (Thread client : clients) client.start();
    for (Thread client : clients) client.join();
  }

  static void work(String url, PrintStream book, boolean keeps, long pauseMs) {
    Connection connection = null;
    while (!stop) {
      long number = numbers.getAndIncrement(), start = System.currentTimeMillis();
      String error = "";
      try {
        if (connection == null) connection = DriverManager.getConnection(url);
        commit(connection, number);
        if (!keeps) {
          connection.close();
          connection = null;
        }
      } catch (SQLException failure) {
        error = failure.toString().replaceAll("[^ -~]|[\"\\\\]", " ");
        connection = null;
      }
      book.println(String.format(
          Locale.ROOT, "{\"id\": %d, \"outcome\": \"%s\", \"start\": %.3f, \"end\": %.3f, \"error\": \"%s\"}",
          number, error.isEmpty() ? "acked" : "unknown", start / 1e3, System.currentTimeMillis() / 1e3, error));
      java.util.concurrent.locks.LockSupport.parkNanos(pauseMs * 1_000_000);
    }
  }

  // From its fifth use on, the driver prepares the statement in the server.
  static void commit(Connection connection, long number) throws SQLException {
    connection.setAutoCommit(false);
    try (PreparedStatement insert = connection.prepareStatement("INSERT INTO borealis_ledger (run, id) VALUES (?, ?)")) {
      insert.setString(1, RUN);
      insert.setLong(2, number);
      insert.executeUpdate();
    }
    connection.commit();
  }
}
