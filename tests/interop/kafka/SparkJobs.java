import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/**
 * The jobs of long_spark.py: `SERVERS copy FOLDER` streams `clicks` to `copies` until it gets any input, and
 * `SERVERS since MILLISECONDS` prints the committed values of `clicks` from that time on.
 */
public final class SparkJobs {
    public static void main(String[] arguments) throws Exception {
        SparkSession spark = SparkSession.builder().master("local[2]")
                .config("spark.ui.enabled", false)
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.driver.bindAddress", "127.0.0.1")
                .config("spark.log.level", "ERROR")
                .getOrCreate();
        String servers = "kafka.bootstrap.servers";
        if (arguments[1].equals("copy")) {
            var query = spark.readStream().format("kafka").option(servers, arguments[0])
                    .option("subscribe", "clicks").option("startingOffsets", "earliest").load()
                    .select("key", "value")
                    .writeStream().format("kafka").option(servers, arguments[0])
                    .option("topic", "copies").option("checkpointLocation", arguments[2]).start();
            while (!query.awaitTermination(100) && System.in.available() == 0) {}
            query.stop();
        } else {
            var rows = spark.read().format("kafka").option(servers, arguments[0])
                    .option("subscribe", "clicks").option("startingTimestamp", arguments[2])
                    .option("kafka.isolation.level", "read_committed").load();
            for (Row row : rows.selectExpr("cast(value as string)").collectAsList()) {
                System.out.println(row.getString(0));
            }
        }
        spark.stop();
    }
}
