import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.ArrayList;
import java.util.List;

/**
 * Matches texts with RE2/J, as Kafka does. The input is a JSON list of jobs, each an expression followed by its texts.
 * For each job, the output lists whether each text matches, or has null if the expression is invalid.
 */
public class MatchPatterns {
    public static void main(String[] arguments) throws Exception {
        ObjectMapper json = new ObjectMapper();
        List<List<Boolean>> results = new ArrayList<>();
        for (String[] job : json.readValue(System.in, String[][].class)) {
            results.add(match(job));
        }
        json.writeValue(System.out, results);
    }

    static List<Boolean> match(String[] job) {
        Pattern pattern;
        try {
            pattern = Pattern.compile(job[0]);
        } catch (PatternSyntaxException error) {
            return null;
        }
        List<Boolean> matches = new ArrayList<>();
        for (int index = 1; index < job.length; index++) {
            matches.add(pattern.matcher(job[index]).matches());
        }
        return matches;
    }
}
