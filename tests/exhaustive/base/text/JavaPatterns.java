import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Fills in the last column of java_patterns.tsv: {@code java JavaPatterns.java < java_patterns.tsv > new}. */
public class JavaPatterns {
    private static final Pattern ESCAPED = Pattern.compile("\\\\(?:u([0-9a-f]{4})|(.))");

    public static void main(String[] args) throws IOException {
        StringBuilder output = new StringBuilder();
        for (String line : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\n")) {
            String[] row = line.split("\t", -1);
            boolean isCase = !line.startsWith("#") && row.length > 2;
            output.append(isCase ? String.join("\t", row[0], row[1], row[2], result(row)) : line).append("\n");
        }
        System.out.write(output.toString().getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }

    /** Returns "fits" and the replaced text if the whole text matches, else "does not fit", or "refused" on an error. */
    private static String result(String[] row) {
        try {
            String text = ESCAPED.matcher(row[1]).replaceAll(found -> Matcher.quoteReplacement(
                found.group(1) == null ? found.group(2) : Character.toString(Integer.parseInt(found.group(1), 16))));
            Matcher matcher = Pattern.compile(row[0]).matcher(text);
            return matcher.matches() ? "fits " + escaped(matcher.replaceAll(row[2])) : "does not fit";
        } catch (IllegalArgumentException | IndexOutOfBoundsException error) {
            return "refused";
        }
    }

    private static String escaped(String text) {
        StringBuilder shown = new StringBuilder();
        text.chars().forEach(unit -> shown.append(
            unit == 92 ? "\\\\" : unit > 31 && unit < 127 ? Character.toString(unit) : String.format("\\u%04x", unit)));
        return shown.toString();
    }
}
