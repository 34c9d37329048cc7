import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.ObjectStreamException;
import java.io.PrintStream;
import java.net.URI;
import java.net.URLConnection;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.concurrent.TimeUnit;
import org.apache.spark.SecurityManager;
import org.apache.spark.SparkConf;
import org.apache.spark.deploy.DeployMessages;
import org.apache.spark.deploy.master.ApplicationInfo;
import org.apache.spark.deploy.master.DriverInfo;
import org.apache.spark.deploy.master.WorkerInfo;
import org.apache.spark.rpc.RpcAddress;
import org.apache.spark.rpc.RpcEndpointRef;
import org.apache.spark.rpc.RpcEnv;
import org.apache.spark.util.Utils;

/**
 * Ends or follows the applications of a step on a standalone master. `standalone.rs` explains its use.
 *
 * <p>Spark's compiler Janino runs this source, so it has no lambdas and no generic types.
 */
public final class Standalone {
  private static final int UNREACHABLE = 10;
  private static final int STILL_RUNS = 11;
  private static final int FAILED = 12;
  private static final int LOST = 13;
  private static final int NOT_STARTED = 14;

  private static final String MARK = "MESON_SPARK_ATTEMPT";
  /** A master gives up a silent worker after 60 seconds: `spark.worker.timeout`. */
  private static final long END_SECONDS = 150;
  /** The time for a standby master to take over from the one that has accepted the driver. */
  private static final long OUTAGE_SECONDS = 300;
  private static final int LOG_BYTES = 1 << 20;

  private final PrintStream[] logs = {System.out, System.err};
  private final long[] offsets = {0, 0};
  private final long started = System.nanoTime();
  private final String masters;
  private final String step;
  private final int attempt;
  private RpcEnv rpc;
  private RpcEndpointRef master;
  private boolean hasLog = true;

  private Standalone(String masters, String step, int attempt) {
    this.masters = masters;
    this.step = step;
    this.attempt = attempt;
  }

  /** Takes `end` or `follow`, the master, the step, the attempt, a file for the page, and properties of Spark. */
  public static void main(String[] args) throws IOException {
    Standalone self = new Standalone(args[1], args[2], Integer.parseInt(args[3]));
    // Spark logs each connection.
    PrintStream nowhere = new PrintStream("/dev/null");
    System.setOut(nowhere);
    System.setErr(nowhere);
    int code = 1;
    try {
      self.start(args);
      code = args[0].equals("end") ? self.end() : self.follow(args[4]);
    } catch (Unreachable error) {
      self.say("cannot reach the Spark master " + args[1] + ": " + error.getMessage());
      code = UNREACHABLE;
    } catch (Throwable error) {
      self.say("cannot ask the Spark master: " + error);
    }
    Runtime.getRuntime().halt(code);
  }

  private void start(String[] args) {
    SparkConf conf = new SparkConf();
    for (int index = 5; index < args.length; index++) {
      String[] property = args[index].split("=", 2);
      conf.set(property[0], property[1]);
    }
    Utils.loadDefaultSparkProperties(conf, null);
    conf.set("spark.rpc.askTimeout", "15s").set("spark.rpc.lookupTimeout", "15s");
    SecurityManager security =
        new SecurityManager(conf, SecurityManager.$lessinit$greater$default$2(), SecurityManager.$lessinit$greater$default$3());
    rpc = RpcEnv.create("meson", Utils.localHostName(), 0, conf, security, true);
  }

  /** Ends the drivers and applications of this attempt and of all earlier ones. */
  private int end() throws Exception {
    String named = "";
    while (true) {
      DeployMessages.MasterStateResponse state = state();
      String running = "";
      for (DriverInfo driver : state.activeDrivers()) {
        if (attemptOf(driver) <= attempt) {
          ask(new DeployMessages.RequestKillDriver(driver.id()));
          running += " " + driver.id();
        }
      }
      for (ApplicationInfo application : state.activeApps()) {
        if (attemptOf(application) <= attempt) {
          master.send(new DeployMessages.UnregisterApplication(application.id()));
          running += " " + application.id();
        }
      }
      if (running.isEmpty()) {
        return 0;
      }
      if (secondsSince(started) > END_SECONDS) {
        say("the Spark master " + masters + " does not end" + running);
        return STILL_RUNS;
      }
      if (named.isEmpty()) {
        named = running;
        say("ending" + named + " on the Spark master");
      }
      pause();
    }
  }

  /** Copies the logs of this attempt's driver until it has ended, and returns its verdict. */
  private int follow(String pageFile) throws Exception {
    long answered = System.nanoTime();
    String followed = "";
    while (true) {
      try {
        DeployMessages.MasterStateResponse state = state();
        String id = newestDriver(state);
        if (id == null) {
          say("the Spark master " + masters + " does not know the driver");
          return LOST;
        }
        if (!id.equals(followed)) {
          say("following " + id);
          followed = id;
          offsets[0] = 0;
          offsets[1] = 0;
        }
        DeployMessages.DriverStatusResponse status =
            (DeployMessages.DriverStatusResponse) ask(new DeployMessages.RequestDriverStatus(id));
        answered = System.nanoTime();
        for (ApplicationInfo application : state.activeApps()) {
          if (attemptOf(application) == attempt && !Files.exists(Paths.get(pageFile))) {
            Files.write(Paths.get(pageFile), (application.desc().appUiUrl() + "\n").getBytes("UTF-8"));
          }
        }
        for (WorkerInfo worker : state.workers()) {
          if (status.workerId().contains(worker.id())) {
            copyLogs(worker.webUiAddress(), id);
          }
        }
        int code = verdict(id, status);
        if (code >= 0) {
          return code;
        }
      } catch (Unreachable error) {
        if (secondsSince(answered) > OUTAGE_SECONDS) {
          throw error;
        }
      }
      pause();
    }
  }

  /** Returns -1 for a driver that has not ended. */
  private int verdict(String id, DeployMessages.DriverStatusResponse status) {
    String state = status.state().isDefined() ? status.state().get().toString() : "";
    if (state.equals("FINISHED")) {
      return 0;
    }
    if (state.equals("ERROR") && status.exception().isDefined()) {
      say("the Spark worker " + status.workerHostPort().toList().mkString() + " cannot start the driver: " + status.exception().get());
      return NOT_STARTED;
    }
    if (state.equals("ERROR")) {
      say("the Spark master has lost the worker of " + id);
      return LOST;
    }
    if (state.equals("FAILED") || state.equals("KILLED")) {
      say("the state of " + id + " is " + state);
      return FAILED;
    }
    return -1;
  }

  /** With `spark.driver.supervise`, the master replaces the driver of a lost worker. */
  private String newestDriver(DeployMessages.MasterStateResponse state) {
    DriverInfo newest = null;
    for (DriverInfo[] drivers : new DriverInfo[][] {state.completedDrivers(), state.activeDrivers()}) {
      for (DriverInfo driver : drivers) {
        if (attemptOf(driver) == attempt && (newest == null || driver.startTime() >= newest.startTime())) {
          newest = driver;
        }
      }
    }
    return newest == null ? null : newest.id();
  }

  /** The page `/log` answers with a line like `==== Bytes 0-80 of 200 of <file> ====`, and then with these bytes. */
  private void copyLogs(String worker, String id) {
    try {
      for (int index = 0; index < logs.length; index++) {
        String[] range;
        do {
          String type = index == 0 ? "stdout" : "stderr";
          String[] page = read(worker + "/log?driverId=" + id + "&logType=" + type
              + "&byteLength=" + LOG_BYTES + "&offset=" + offsets[index]).split("\n", 2);
          range = page[0].split("[ -]");
          // Before the driver starts, the worker has no log, and answers with an error for the bytes 0-0.
          if (Long.parseLong(range[3]) > offsets[index]) {
            offsets[index] = Long.parseLong(range[3]);
            logs[index].write(page[1].getBytes("UTF-8"));
            logs[index].flush();
          }
        } while (offsets[index] < Long.parseLong(range[5]));
      }
    } catch (Exception error) {
      if (hasLog) {
        say("cannot read the log of the driver from " + worker + ": " + error);
      }
      hasLog = false;
    }
  }

  private static String read(String url) throws IOException {
    URLConnection connection = URI.create(url).toURL().openConnection();
    connection.setConnectTimeout(3_000);
    connection.setReadTimeout(10_000);
    InputStream input = connection.getInputStream();
    try {
      ByteArrayOutputStream all = new ByteArrayOutputStream();
      byte[] buffer = new byte[1 << 16];
      for (int count = input.read(buffer); count >= 0; count = input.read(buffer)) {
        all.write(buffer, 0, count);
      }
      return all.toString("UTF-8");
    } finally {
      input.close();
    }
  }

  private int attemptOf(DriverInfo driver) {
    String options = driver.desc().command().javaOpts().mkString("\n", "\n", "\n");
    return attemptIn(options, "\n-Dspark.executorEnv." + MARK + "=");
  }

  private int attemptOf(ApplicationInfo application) {
    return attemptIn("\n" + application.desc().command().environment().get(MARK).toList().mkString() + "\n", "\n");
  }

  /** Returns the largest number if the lines have no mark of this step. */
  private int attemptIn(String lines, String before) {
    String start = before + step + "-";
    int at = lines.indexOf(start);
    if (at < 0) {
      return Integer.MAX_VALUE;
    }
    return Integer.parseInt(lines.substring(at + start.length(), lines.indexOf('\n', at + 1)));
  }

  /** Finds the active one of the masters. */
  private DeployMessages.MasterStateResponse state() throws Exception {
    // Janino cannot name a nested object of Scala.
    Object request = Class.forName(DeployMessages.class.getName() + "$RequestMasterState$").getField("MODULE$").get(null);
    Unreachable problem = new Unreachable("no master is active");
    for (String url : Utils.parseStandaloneMasterUrls(masters)) {
      try {
        master = rpc.setupEndpointRef(RpcAddress.fromSparkURL(url), "Master");
        DeployMessages.MasterStateResponse state = (DeployMessages.MasterStateResponse) ask(request);
        if (state.status().toString().equals("ALIVE")) {
          return state;
        }
      } catch (Exception error) {
        problem = unreachable(error);
      }
    }
    throw problem;
  }

  private Object ask(Object request) throws Exception {
    try {
      return master.askSync(request, scala.reflect.ClassTag$.MODULE$.AnyRef());
    } catch (Exception error) {
      throw unreachable(error);
    }
  }

  /** Throws the error if the master has answered with classes of another version. */
  private static Unreachable unreachable(Exception error) throws Exception {
    Throwable cause = error;
    while (cause.getCause() != null) {
      cause = cause.getCause();
    }
    if (cause instanceof ObjectStreamException || cause instanceof ClassNotFoundException) {
      throw (Exception) cause;
    }
    return new Unreachable(cause instanceof Unreachable ? cause.getMessage() : cause.toString());
  }

  /** The master sends its whole state each time, so a long wait asks less often. */
  private void pause() throws InterruptedException {
    Thread.sleep(Math.min(5_000, 300 + 20 * secondsSince(started)));
  }

  private static long secondsSince(long nanos) {
    return TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - nanos);
  }

  private void say(String text) {
    logs[1].println("meson: " + text);
  }

  private static final class Unreachable extends Exception {
    private static final long serialVersionUID = 1;

    Unreachable(String reason) {
      super(reason);
    }
  }
}
