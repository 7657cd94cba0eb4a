import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.List;

/** PostgreSQL's driver against the stream {@code of_java}, at the port that is the argument. */
public final class Jdbc {
    private static final BigDecimal MONEY = new BigDecimal("-12345678901234567890.05");
    private static final Timestamp MOMENT = Timestamp.valueOf("2024-02-29 01:02:03.45");

    private Jdbc() {}

    public static void main(String[] arguments) throws SQLException {
        try (Connection connection = DriverManager.getConnection("jdbc:postgresql://127.0.0.1:" + arguments[0] + "/any")) {
            expect(true, connection.isValid(0));
            expect(Connection.TRANSACTION_READ_COMMITTED, connection.getTransactionIsolation());
            expect("public", connection.getSchema());
            metadata(connection.getMetaData());
            prepared(connection);
            inPortions(connection);
        }
    }

    private static void metadata(DatabaseMetaData all) throws SQLException {
        expect(List.of("ottla"), texts(all.getCatalogs(), "TABLE_CAT"));
        expect(true, texts(all.getSchemas(), "TABLE_SCHEM").contains("public"));
        expect(List.of("of_java"), texts(all.getTables(null, "public", "of_j%", new String[] {"TABLE"}), "TABLE_NAME"));
        expect(List.of("time", "timestamp"), texts(all.getColumns(null, null, "of_java", "t%"), "TYPE_NAME"));
        expect(true, texts(all.getTypeInfo(), "TYPE_NAME").contains("int8"));
        expect(false, all.getPrimaryKeys(null, "public", "of_java").next());
        expect(false, all.getImportedKeys(null, "public", "of_java").next());
        expect(false, all.getIndexInfo(null, "public", "of_java", false, true).next());
    }

    private static List<String> texts(ResultSet rows, String column) throws SQLException {
        List<String> texts = new ArrayList<>();
        while (rows.next()) {
            texts.add(rows.getString(column));
        }
        return texts;
    }

    /** After five runs the driver prepares the statement at the server, and takes binary results. */
    private static void prepared(Connection connection) throws SQLException {
        String query = "SELECT * FROM of_java WHERE l = ? AND s = ? AND m = ? AND ts = ? AND d = ? AND b = ?";
        try (PreparedStatement statement = connection.prepareStatement(query)) {
            for (int run = 0; run < 8; run++) {
                statement.setLong(1, 9007199254740993L);
                statement.setString(2, "\uae40's");
                statement.setBigDecimal(3, MONEY);
                statement.setTimestamp(4, MOMENT);
                statement.setObject(5, LocalDate.of(1969, 12, 31));
                statement.setBoolean(6, true);
                try (ResultSet rows = statement.executeQuery()) {
                    expect(true, rows.next());
                    expect(List.of(9007199254740993L, 1.5, MONEY, MOMENT),
                        List.of(rows.getLong("l"), rows.getDouble("f"), rows.getBigDecimal("m"), rows.getTimestamp("ts")));
                    expect(LocalTime.of(23, 59), rows.getObject("t", LocalTime.class));
                    expect(List.of(2, 2), List.of(((Object[]) rows.getArray("a").getArray())[1], rows.getBytes("y").length));
                    expect(22, rows.getMetaData().getPrecision(5));
                }
            }
        }
    }

    private static void inPortions(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        try (Statement statement = connection.createStatement()) {
            statement.setFetchSize(2);
            List<Integer> all = new ArrayList<>();
            try (ResultSet rows = statement.executeQuery("SELECT i FROM of_java ORDER BY i DESC")) {
                while (rows.next()) {
                    all.add(rows.getInt(1));
                }
            }
            expect(List.of(3, 2, 1), all);
        }
        connection.commit();
    }

    private static void expect(Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }
}
