//go:build system || soak

package servicetest

import (
	"bufio"
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// A measuredLedger is a ledger whose processes and files a benchmark measures. Unlike a [testNode],
// it has no timeout for a start or a command.
type measuredLedger struct {
	*testing.B
	program, dir string
	externalURL  string   // empty with the embedded server
	env          []string // further variables for every process
	producer     *client.Client
	peaks        map[string]float64 // the highest memory figures of all phases

	mu    sync.Mutex // guards writes to nodes, and the sampler's reads
	nodes [2]*exec.Cmd
}

var nodeRoles = [2]string{"leader", "standby"}

func newMeasuredLedger(b *testing.B) *measuredLedger {
	l := &measuredLedger{B: b, program: benchSetting("PROGRAM"), dir: b.TempDir(), peaks: map[string]float64{}}
	if l.program == "" {
		l.program = testkit.Effectd(b)
	}
	l.program = must(filepath.Abs(l.program))(b)
	if kept := benchSetting("DIR"); kept != "" {
		check(b, os.MkdirAll(kept, 0o700))
		l.dir = must(filepath.Abs(must(os.MkdirTemp(kept, filepath.Base(b.Name())+"-"))(b)))(b)
		l.print("the data is kept in " + l.dir)
	}
	b.ReportMetric(0, "ns/op")
	if benchSetting("STANDBY") == "" {
		l.run("init")
		l.writeSettings("")
	} else {
		l.startExternalServer()
		l.writeSettings("replicas: 1\n")
		l.run("init", "--nats", l.externalURL)
	}
	b.Cleanup(l.killNodes)
	return l
}

// writeSettings adds the required settings to the benchmark's own, or else to those of a new ledger.
func (l *measuredLedger) writeSettings(required string) {
	initial := must(os.ReadFile(filepath.Join(l.dataDir(0), "effectd.yaml")))(l)
	writeFile(l, l.dataDir(0), "effectd.yaml", cmp.Or(benchSetting("SETTINGS"), string(initial))+"\n"+required)
}

// reserveAddress returns a loopback address that refuses connections until a server listens on it.
func reserveAddress(t testing.TB) string { return fmt.Sprint("127.0.0.1:", porttest.Free(t)) }

func (l *measuredLedger) dataDir(node int) string { return filepath.Join(l.dir, nodeRoles[node]) }

func (l *measuredLedger) storeDir() string {
	if l.externalURL != "" {
		return filepath.Join(l.dir, "nats")
	}
	return filepath.Join(l.dataDir(0), "nats")
}

func (l *measuredLedger) startExternalServer() {
	server := testkit.NATSBinary(l)
	address := reserveAddress(l)
	l.externalURL = "nats://" + address
	config := writeFile(l, l.dir, "nats.conf", fmt.Sprintf("%s\nlisten: %q\n", must(l.command("nats-config").Output())(l), address))
	startServer(l, newServerCommand(l.dir, server, "-c", config, "-js", "-sd", l.storeDir()), acceptsConnections(address))
}

func (l *measuredLedger) command(args ...string) *exec.Cmd {
	cmd := newServerCommand(l.dir, l.program, args...)
	cmd.Env = append(cmd.Env, "EFFECTD_DATA="+l.dataDir(0))
	cmd.Env = append(cmd.Env, l.env...)
	return cmd
}

func (l *measuredLedger) run(args ...string) {
	l.Helper()
	if out, err := l.command(args...).CombinedOutput(); err != nil {
		l.Fatalf("effectd %v: %v, want success\n%s", args, err, out)
	}
}

func (l *measuredLedger) serverFlags(node int) []string {
	if l.externalURL == "" {
		return []string{"--listen", "127.0.0.1:0"}
	}
	return []string{"--data", l.dataDir(node), "--nats", l.externalURL, "--nkey", filepath.Join(l.dataDir(0), "keys", "ledger.nk")}
}

// startNodes starts the nodes for the first time.
func (l *measuredLedger) startNodes() {
	l.startNode(0)
	if l.externalURL != "" {
		l.run(append([]string{"join"}, l.serverFlags(1)...)...)
		l.startNode(1)
	}
}

// startNode returns when the node has printed that it is ready.
func (l *measuredLedger) startNode(node int) {
	log := must(os.OpenFile(l.dataDir(node)+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600))(l)
	defer log.Close()
	cmd := l.command(append([]string{"serve", "--json", "--console", "127.0.0.1:0"}, l.serverFlags(node)...)...)
	cmd.Stderr = log
	stdout := must(cmd.StdoutPipe())(l)
	check(l, cmd.Start())
	l.mu.Lock()
	l.nodes[node] = cmd
	l.mu.Unlock()
	if line, _ := bufio.NewReader(stdout).ReadString('\n'); !strings.Contains(line, `"trusted":true`) {
		text := must(os.ReadFile(log.Name()))(l)
		l.Fatalf("the %s printed %q, want it ready and trusted\n%s", nodeRoles[node], line, text[max(0, len(text)-3000):])
	}
}

// connect opens the producer's client. On an external server, it also waits for a leader.
func (l *measuredLedger) connect() {
	l.producer = must(client.Open(l.Context(), client.Config{Data: l.dataDir(0), User: "producer"}))(l)
	for l.externalURL != "" && must(l.producer.Status(l.Context()))(l).Standby {
		time.Sleep(100 * time.Millisecond)
	}
}

func (l *measuredLedger) killNodes() {
	if l.producer != nil {
		l.producer.Close()
		l.producer = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, cmd := range slices.Backward(l.nodes[:]) {
		if cmd != nil {
			cmd.Process.Kill()
			cmd.Wait()
			l.nodes[i] = nil
		}
	}
}

// timeServerAlone returns how long the embedded server takes to start on the store of a killed node.
// It puts the streams' index files back, because those of a clean shutdown would spare the node the
// same recovery.
func (l *measuredLedger) timeServerAlone() time.Duration {
	pattern := filepath.Join(l.storeDir(), "jetstream", "*", "streams", "*", "msgs", "index.db")
	indexes := map[string][]byte{}
	for _, file := range must(filepath.Glob(pattern))(l) {
		indexes[file] = must(os.ReadFile(file))(l)
	}
	began := time.Now()
	server := must(natsserver.Start(l.Context(), natsserver.Options{StoreDir: l.storeDir(), Logger: slog.New(slog.DiscardHandler)}))(l)
	took := time.Since(began)
	check(l, server.Shutdown(l.Context()))
	written := must(filepath.Glob(pattern))(l)
	if len(written) == 0 {
		l.Fatalf("no file matches %s, want the indexes of a clean shutdown", pattern)
	}
	for _, file := range written {
		check(l, os.Remove(file))
	}
	for file, content := range indexes {
		check(l, os.WriteFile(file, content, 0o600))
	}
	return took
}

// print writes to standard output, because a benchmark's log appears only at its end.
func (l *measuredLedger) print(text string) {
	fmt.Printf("%s %s: %s\n", time.Now().Format(time.TimeOnly), l.Name(), text)
}

func (l *measuredLedger) report(unit string, value float64) {
	l.print(fmt.Sprintf("%-34s %10.2f", unit, value))
	l.ReportMetric(value, unit)
}

// observe runs a phase, and reports each node's CPU time and peak memory in it. The kernel tracks the
// peak of all resident memory, whereas that of anonymous memory is sampled.
func (l *measuredLedger) observe(phase string, run func()) {
	var cpuBefore, anonymous [2]float64
	for i, cmd := range l.nodes {
		if cmd != nil {
			// Writing 5 resets VmHWM; see proc_pid_clear_refs(5).
			check(l, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", cmd.Process.Pid), []byte("5"), 0))
			cpuBefore[i] = readCPUSeconds(l, cmd.Process.Pid)
		}
	}
	sampleDuring(run, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, cmd := range l.nodes {
			if cmd != nil {
				anonymous[i] = max(anonymous[i], readMemoryMiB(cmd.Process.Pid, "RssAnon"))
			}
		}
	})
	for i, cmd := range l.nodes {
		if cmd == nil {
			continue
		}
		peak := readMemoryMiB(cmd.Process.Pid, "VmHWM")
		if peak == 0 {
			l.Fatalf("the %s has exited, want it running", nodeRoles[i])
		}
		l.report(phase+"-"+nodeRoles[i]+"-cpu-s", readCPUSeconds(l, cmd.Process.Pid)-cpuBefore[i])
		l.reportMemory(phase, nodeRoles[i]+"-MiB", peak)
		l.reportMemory(phase, nodeRoles[i]+"-anon-MiB", anonymous[i])
	}
}

func (l *measuredLedger) reportMemory(phase, unit string, mib float64) {
	l.report(phase+"-"+unit, mib)
	l.peaks[unit] = max(l.peaks[unit], mib)
}

func (l *measuredLedger) reportPeaks() {
	for _, unit := range slices.Sorted(maps.Keys(l.peaks)) {
		l.report("peak-"+unit, l.peaks[unit])
	}
}

// measureCommand reports the time of a command, in a phase of its own, and returns its peak memory in
// MiB. The figure of wait4 would include the benchmark's memory.
func (l *measuredLedger) measureCommand(phase string, args ...string) (peak float64) {
	l.observe(phase, func() {
		var stdout, stderr strings.Builder
		cmd := l.command(args...)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		began := time.Now()
		check(l, cmd.Start())
		var err error
		sampleDuring(func() { err = cmd.Wait() }, func() { peak = max(peak, readMemoryMiB(cmd.Process.Pid, "VmHWM")) })
		took := time.Since(began)
		// The status and `attention` exit with 1 if they have a finding to print.
		canFind := phase == "status" || phase == "attention"
		hasFinding := canFind && cmd.ProcessState.ExitCode() == 1 && stdout.Len() > 0
		if err != nil && !hasFinding {
			l.Fatalf("effectd %v: %v, want success\n%s%s", args, err, &stdout, &stderr)
		}
		writeFile(l, l.dir, phase+".txt", stdout.String()+stderr.String())
		l.report(phase+"-s", took.Seconds())
		l.report(phase+"-command-cpu-s", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
		l.report(phase+"-command-MiB", peak)
	})
	return peak
}

// sampleDuring calls sample from another goroutine, 20 times a second until run returns.
func sampleDuring(run, sample func()) {
	done := make(chan struct{})
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer close(done)
	sampler.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ; {
			sample()
			select {
			case <-tick:
			case <-done:
				return
			}
		}
	})
	run()
}

// readMemoryMiB returns a field of /proc/PID/status, or 0 if the process has exited.
func readMemoryMiB(pid int, field string) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), field+":")
	var kib float64
	fmt.Sscan(rest, &kib)
	return kib / 1024
}

func readCPUSeconds(t testing.TB, pid int) float64 {
	const ticksPerSecond = 100
	stat := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)))(t))
	afterName := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	var user, system float64
	must(fmt.Sscan(afterName[11]+" "+afterName[12], &user, &system))(t)
	return (user + system) / ticksPerSecond
}

// diskUsage returns the bytes in the files of the log, the feed and the leader's projection, and in
// all files of the ledger.
func (l *measuredLedger) diskUsage() map[string]int64 {
	streams := filepath.Join(l.storeDir(), "jetstream", natsserver.LedgerAccount, "streams")
	usage := map[string]int64{}
	for part, dir := range map[string]string{"log": filepath.Join(streams, wire.LogStream), "feed": filepath.Join(streams, wire.FeedStream),
		"projection": filepath.Join(l.dataDir(0), "projection"), "all": l.dir} {
		must(os.Stat(dir))(l)
		usage[part] = sizeOfFiles(dir)
	}
	return usage
}

func sizeOfFiles(dir string) (sum int64) {
	sizes := map[uint64]int64{} // by inode, because checkpoints are hard links
	filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() { // a compaction can remove a file meanwhile
			sizes[info.Sys().(*syscall.Stat_t).Ino] = info.Size()
		}
		return nil
	})
	for _, size := range sizes {
		sum += size
	}
	return sum
}

func (l *measuredLedger) reportDiskGrowth(phase string, before map[string]int64, effects int) {
	after := l.diskUsage()
	for _, part := range slices.Sorted(maps.Keys(after)) {
		l.report(phase+"-"+part+"-B/effect", float64(after[part]-before[part])/float64(effects))
	}
}
