import java.math.BigDecimal;
import java.sql.*;
import java.time.*;
import java.util.*;

/** Prints what pgJDBC gets from the server at a URL: a line for each type of parameter, and then the catalogue. */
public class Jdbc {
    public static void main(String[] args) throws Exception {
        TimeZone.setDefault(TimeZone.getTimeZone("Asia/Tokyo"));
        try (Connection connection = DriverManager.getConnection(args[0])) {
            Object[][] cases = {
                {"qty = ?", 3}, {"qty = ?", (short) 3}, {"id > ?", 190L}, {"price = ?", 19.99}, {"price = ?", 2.5f},
                {"big = ?", new BigDecimal("18446744073709551614")}, {"amount = ?", new BigDecimal("7.07")},
                {"item = ?", "tea"}, {"paid = ?", true}, {"ts::date = ?", java.sql.Date.valueOf("2025-03-30")},
                {"ts::date = ?", LocalDate.of(2025, 3, 30)}, {"ts > ?", Timestamp.valueOf("2025-04-03 08:00:00")},
                {"loc > ?", Timestamp.valueOf("2025-04-03 08:00:00")}, {"loc > ?", LocalDateTime.of(2025, 4, 3, 8, 0)},
                {"ts > ?", OffsetDateTime.parse("2025-04-03T08:00-05:00")}, {"loc::time < ?", LocalTime.of(3, 0)},
                {"loc::time < ?", Time.valueOf("03:00:00")}, {"qty = any(?)", new long[] {1, 2}},
                {"item = any(?)", connection.createArrayOf("text", new String[] {"tea", "a,b"})}, {"qty = ?", null},
            };
            for (Object[] each : cases) {
                try (PreparedStatement statement = connection.prepareStatement("select id, ts from t where " + each[0] + " order by id")) {
                    statement.setObject(1, each[1]);
                    // From the sixth run on, the driver uses a named statement and binary values.
                    Set<String> answers = new LinkedHashSet<>();
                    for (int run = 0; run < 7; run++) {
                        StringBuilder answer = new StringBuilder();
                        for (ResultSet rows = statement.executeQuery(); rows.next(); ) {
                            answer.append(rows.getLong(1)).append('@').append(rows.getTimestamp(2).getTime()).append(' ');
                        }
                        answers.add(answer.toString());
                    }
                    System.out.println("parameter " + each[0] + " " + answers);
                }
            }
            DatabaseMetaData about = connection.getMetaData();
            print(about.getTables(null, "public", "%", new String[] {"TABLE"}), "TABLE_SCHEM", "TABLE_NAME", "TABLE_TYPE");
            for (String column : new String[] {"id", "item", "price", "paid", "ts", "loc", "amount"}) {
                print(about.getColumns(null, "public", "t", column), "COLUMN_NAME", "DATA_TYPE", "TYPE_NAME", "COLUMN_SIZE", "DECIMAL_DIGITS", "ORDINAL_POSITION");
            }
            print(about.getSchemas(null, "public"), "TABLE_SCHEM");
            print(about.getPrimaryKeys(null, "public", "t"), "COLUMN_NAME");
            print(about.getIndexInfo(null, "public", "t", false, false), "COLUMN_NAME");
            print(about.getImportedKeys(null, "public", "t"), "FK_NAME");
            System.out.println(about.getCatalogs().next() + " " + about.getTypeInfo().next());
        }
    }

    static void print(ResultSet rows, String... columns) throws SQLException {
        while (rows.next()) {
            for (String column : columns) System.out.print(rows.getString(column) + " ");
            System.out.println();
        }
    }
}
