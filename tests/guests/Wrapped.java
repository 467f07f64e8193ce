import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Scanner;

/** Keeps one connection of AWS's JDBC wrapper. For each line of input it prints the result, or the error's SQLSTATE. */
public class Wrapped {
  public static void main(String[] arguments) throws Exception {
    var connection = DriverManager.getConnection(arguments[0], arguments[1], System.getenv("PGPASSWORD"));
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      try (var result = connection.createStatement().executeQuery(input.nextLine())) {
        result.next();
        System.out.println(result.getString(1));
      } catch (SQLException error) {
        System.out.println(error.getSQLState());
      }
    }
    System.exit(0);
  }
}
