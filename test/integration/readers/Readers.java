// Passes Kafka records to Flink's Debezium reader and to Kafka Connect's JsonConverter, and prints what each makes of them.
// An input line is "KEY VALUE SCHEMA": two fields in base64, where "-" is null, and whether records include their schema.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.flink.api.common.functions.util.ListCollector;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.formats.common.TimestampFormat;
import org.apache.flink.formats.json.debezium.DebeziumJsonDeserializationSchema;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.data.RowData;
import org.apache.kafka.connect.json.JsonConverter;

public class Readers {
  static DebeziumJsonDeserializationSchema flink(boolean hasSchema) throws Exception {
    var columns = DataTypes.ROW(
        DataTypes.FIELD("key", DataTypes.STRING()),
        DataTypes.FIELD("keyEncoding", DataTypes.STRING()),
        DataTypes.FIELD("value", DataTypes.STRING()));
    var reader = new DebeziumJsonDeserializationSchema(
        columns, List.of(), TypeInformation.of(RowData.class), hasSchema, false, TimestampFormat.SQL);
    reader.open(null);
    return reader;
  }

  static String connect(byte[] bytes, boolean isKey, boolean hasSchema) {
    var converter = new JsonConverter();
    converter.configure(Map.of("schemas.enable", hasSchema), isKey);
    return String.valueOf(converter.toConnectData("topic", bytes).value());
  }

  static String outcome(Callable<String> read) {
    try {
      return read.call();
    } catch (Exception error) {
      return "throws";
    }
  }

  static byte[] bytes(String field) {
    return field.equals("-") ? null : Base64.getDecoder().decode(field);
  }

  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    var readers = Map.of(false, flink(false), true, flink(true));
    for (String line; (line = input.readLine()) != null; ) {
      String[] fields = line.split(" ", -1);
      boolean hasSchema = Boolean.parseBoolean(fields[2]);
      String rows = outcome(() -> {
        var found = new ArrayList<RowData>();
        readers.get(hasSchema).deserialize(bytes(fields[1]), new ListCollector<>(found));
        return String.join(" ", found.stream().map(Object::toString).toList());
      });
      String key = outcome(() -> connect(bytes(fields[0]), true, hasSchema));
      String value = outcome(() -> connect(bytes(fields[1]), false, hasSchema));
      output.println(String.join("\t", rows, key, value));
    }
  }
}
