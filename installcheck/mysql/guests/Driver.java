import com.mysql.cj.jdbc.JdbcConnection;
import com.mysql.cj.jdbc.MysqlXAConnection;
import com.mysql.cj.jdbc.MysqlXid;
import java.math.BigDecimal;
import java.sql.*;
import java.util.List;
import javax.transaction.xa.XAResource;

/** What an application does with Connector/J, with its defaults and with the options that are usual. */
public class Driver {
  static final boolean TLS = !System.getenv("MYSQL_TLS").isEmpty();
  static final String USER = System.getenv("MYSQL_USER"), PASSWORD = System.getenv("MYSQL_PWD"), TEXT = "\u00e9\ud83d\ude00'\\";
  static final List<String> OPTIONS = List.of(
      "", "&useServerPrepStmts=true&cachePrepStmts=true&useCursorFetch=true&defaultFetchSize=7",
      "&rewriteBatchedStatements=true&allowMultiQueries=true&useCompression=true",
      "&connectionTimeZone=Europe/Paris&forceConnectionTimeZoneToSession=true&trackSessionState=true");

  public static void main(String[] none) throws Exception {
    for (String options : OPTIONS) {
      try (Connection writer = connect(System.getenv("MYSQL_HOST") + ":" + System.getenv("MYSQL_TCP_PORT"), options);
          Connection reader = connect(System.getenv("MYSQL_READER"), options)) {
        write(writer);
        commitInTwoPhases(writer);
        manage(writer);
        read(reader, ask(writer, "select @@gtid_executed"));
        writer.createStatement().execute("drop table t");
      }
    }
  }

  static Connection connect(String address, String options) throws SQLException {
    String security = TLS ? "sslMode=REQUIRED" : "sslMode=DISABLED&allowPublicKeyRetrieval=true";
    Connection session = DriverManager.getConnection("jdbc:mysql://" + address + "/driven?" + security + options, USER, PASSWORD);
    String cipher = ask(session, "select variable_value from performance_schema.session_status where variable_name = 'Ssl_cipher'");
    expect(TLS, !cipher.isEmpty());
    return session;
  }

  static void write(Connection writer) throws SQLException {
    writer.createStatement().execute("create table t (id serial, s varchar(9), b blob, d decimal(5, 2), at timestamp(6))");
    writer.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
    writer.setAutoCommit(false);
    PreparedStatement insert = writer.prepareStatement("insert into t (s, b, d, at) values (?, ?, ?, ?)", Statement.RETURN_GENERATED_KEYS);
    for (int row = 0; row < 200; row++) {
      insert.setString(1, TEXT);
      insert.setBytes(2, new byte[] {0, -1});
      insert.setBigDecimal(3, new BigDecimal("1.25"));
      insert.setTimestamp(4, new Timestamp(1_700_000_000_123L));
      insert.addBatch();
    }
    expect(200, insert.executeBatch().length);
    expect(true, insert.getGeneratedKeys().next());
    Savepoint full = writer.setSavepoint();
    expect(200, writer.createStatement().executeUpdate("delete from t"));
    writer.rollback(full);
    writer.commit();
    writer.setAutoCommit(true);
  }

  static void commitInTwoPhases(Connection writer) throws Exception {
    XAResource resource = new MysqlXAConnection(writer.unwrap(JdbcConnection.class), false);
    MysqlXid id = new MysqlXid(new byte[] {1}, new byte[] {2}, 1);
    resource.start(id, XAResource.TMNOFLAGS);
    writer.createStatement().execute("delete from t order by id limit 1");
    resource.end(id, XAResource.TMSUCCESS);
    resource.prepare(id);
    expect(1, resource.recover(XAResource.TMSTARTRSCAN).length);
    resource.commit(id, false);
  }

  /** What pools and frameworks do: read the catalogue, cancel a statement, and reset a session. */
  static void manage(Connection writer) throws SQLException {
    expect(true, writer.getMetaData().getColumns("driven", null, "t", "s").next());
    Statement slow = writer.createStatement();
    slow.setQueryTimeout(1);
    try {
      expect("a time-out", slow.execute("select sleep(60) from t"));
    } catch (SQLTimeoutException expected) {
      expect(true, writer.isValid(60));
    }
    writer.unwrap(JdbcConnection.class).changeUser(USER, PASSWORD);
    writer.unwrap(JdbcConnection.class).resetServerState();
  }

  static void read(Connection reader, String committed) throws SQLException {
    expect("0", ask(reader, "select wait_for_executed_gtid_set('" + committed + "', 60)"));
    try {
      expect("a refusal", reader.createStatement().execute("delete from t"));
    } catch (SQLException refusal) {
      expect(1290, refusal.getErrorCode());
    }
    reader.setReadOnly(true);
    PreparedStatement select = reader.prepareStatement("select s, b, d, at from t where id > ?");
    select.setInt(1, 0);
    int count = 0;
    for (ResultSet rows = select.executeQuery(); rows.next(); count++) {
      List<Object> row = List.of(rows.getString(1), rows.getBytes(2)[1], rows.getString(3), rows.getTimestamp(4).getTime());
      expect(List.of(TEXT, (byte) -1, "1.25", 1_700_000_000_123L), row);
    }
    expect(199, count);
  }

  static String ask(Connection session, String query) throws SQLException {
    try (Statement statement = session.createStatement(); ResultSet rows = statement.executeQuery(query)) {
      rows.next();
      return rows.getString(1);
    }
  }

  static void expect(Object expected, Object found) {
    if (!expected.equals(found)) throw new AssertionError("expected " + expected + ", found " + found);
  }
}
