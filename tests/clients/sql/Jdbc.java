import java.math.BigDecimal;
import java.sql.Connection;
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
            prepared(connection);
            inPortions(connection);
        }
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
                    expect(List.of("[1,2]", 2), List.of(rows.getString("a"), rows.getBytes("y").length));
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
