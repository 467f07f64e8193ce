import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.FileReader;
import java.util.Properties;

/** Runs Debezium's embedded engine with the properties in a file, and prints each change. It exits when that stops. */
public class Capture {
  public static void main(String[] arguments) throws Exception {
    var properties = new Properties();
    properties.load(new FileReader(arguments[0]));
    DebeziumEngine.create(Json.class)
        .using(properties)
        .using((success, message, error) -> {
          if (error != null) error.printStackTrace();
          System.err.println(message);
          Runtime.getRuntime().halt(1);
        })
        .notifying(change -> System.out.println(change.value()))
        .build()
        .run();
  }
}
