import java.io.ByteArrayInputStream;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.security.Permission;
import java.security.Policy;
import java.security.ProtectionDomain;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Scanner;

/** Runs Kafka's scripts in one JVM (scripts.py). Each input line holds a script's standard input, class and arguments,
 *  in base64 and separated by tabs. A script's output is followed by NUL and its exit code. */
public class RunScripts {
    private static final long LIMIT_MS = 60_000;
    private static final int TOOK_TOO_LONG = 124;

    /** Thrown instead of exiting. It is an Error, so that scripts do not catch it. */
    private static class Ended extends Error {
    }

    /** Once it is set, further output is dropped, as if the process had exited. */
    private static volatile Integer exitCode;

    private static void end(int code) {
        if (exitCode == null) {
            System.out.flush();
            exitCode = code;
        }
        throw new Ended();
    }

    /** The package of Kafka's Exit class, which varies by release. */
    private static final String[] PACKAGES = {"org.apache.kafka.common.utils.internals", "org.apache.kafka.common.utils"};

    /** The scripts' shutdown hooks, which for example flush a producer. */
    private static final List<Runnable> AT_ITS_END = new ArrayList<>();

    private static void keepHooks() throws ReflectiveOperationException {
        for (String name : PACKAGES) {
            try {
                Class<?> hooks = Class.forName(name + ".Exit$ShutdownHookAdder");
                Object keeper = Proxy.newProxyInstance(hooks.getClassLoader(), new Class<?>[] {hooks}, (self, method, given) -> {
                    AT_ITS_END.add((Runnable) given[1]);
                    return null;
                });
                Class.forName(name + ".Exit").getMethod("setShutdownHookAdder", hooks).invoke(null, keeper);
                return;
            } catch (ClassNotFoundException elsewhere) {
                // Try the next package.
            }
        }
        throw new ClassNotFoundException("Exit");
    }

    @SuppressWarnings("removal")
    private static class Guard extends SecurityManager {
        @Override
        public void checkExit(int code) {
            end(code);
        }

        @Override
        public void checkPermission(Permission any) {
        }
    }

    /** Some JDK classes consult the policy instead of the security manager. */
    @SuppressWarnings("removal")
    private static class All extends Policy {
        @Override
        public boolean implies(ProtectionDomain whose, Permission any) {
            return true;
        }
    }

    private static class UntilItsEnd extends OutputStream {
        private final OutputStream out;

        UntilItsEnd(OutputStream out) {
            this.out = out;
        }

        @Override
        public void write(int sign) throws java.io.IOException {
            if (exitCode == null)
                out.write(sign);
        }

        @Override
        public void write(byte[] signs, int start, int count) throws java.io.IOException {
            if (exitCode == null)
                out.write(signs, start, count);
        }

        @Override
        public void flush() throws java.io.IOException {
            out.flush();
        }
    }

    private static void run(String name, String[] arguments) {
        try {
            Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException thrown) {
            if (exitCode == null && !(thrown.getCause() instanceof Ended)) {
                thrown.getCause().printStackTrace();
                exitCode = 1;
            }
        } catch (ReflectiveOperationException missing) {
            throw new IllegalArgumentException(missing);
        }
    }

    @SuppressWarnings("removal")
    public static void main(String[] none) throws Exception {
        PrintStream out = System.out;
        System.setOut(new PrintStream(new UntilItsEnd(out), true));
        System.setErr(new PrintStream(new UntilItsEnd(System.err), true));
        keepHooks();
        Policy.setPolicy(new All());
        System.setSecurityManager(new Guard());
        Scanner lines = new Scanner(System.in, StandardCharsets.UTF_8);
        while (lines.hasNextLine()) {
            byte[][] words = Arrays.stream(lines.nextLine().split("\t", -1)).map(Base64.getDecoder()::decode).toArray(byte[][]::new);
            String[] texts = Arrays.stream(words).map(word -> new String(word, StandardCharsets.UTF_8)).toArray(String[]::new);
            System.setIn(new ByteArrayInputStream(words[0]));
            exitCode = null;
            AT_ITS_END.clear();
            Thread script = new Thread(() -> {
                run(texts[1], Arrays.copyOfRange(texts, 2, texts.length));
                AT_ITS_END.forEach(Runnable::run);
            });
            script.start();
            script.join(LIMIT_MS);
            boolean isLate = script.isAlive();
            System.out.flush();
            out.println("\0" + (isLate ? TOOK_TOO_LONG : exitCode == null ? 0 : exitCode));
            out.flush();
            if (isLate)
                break;
        }
        System.setSecurityManager(null);
        Runtime.getRuntime().halt(0);
    }
}
