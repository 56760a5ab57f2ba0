package clustertest

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The benchmarks in this file run nodes as processes, and do a fixed amount of work: pass `-benchtime 1x`.
// EFFECTD_BENCH_PROGRAM names another effectd to measure, such as a release.

const (
	slowFsync    = 5 * time.Millisecond
	slowResponse = 500 * time.Millisecond
	// settleTime lets the streams' leaders move, and the last head be signed.
	settleTime = 15 * time.Second
)

// BenchmarkSlowNetwork runs two nodes on three servers with a delay between them. The producer is
// connected to the leader's server.
//
// On 2 Xeon cores at 2 GHz, version 0.9.0 took 133 to 139 ms for a lone effect in all four cases. It sent 287
// direct effects a second, 259 with 16 slots, and about 255 after either kill.
func BenchmarkSlowNetwork(b *testing.B) {
	for _, fault := range []string{"steady", "16-slots", "node-killed", "server-killed"} {
		b.Run(fault, func(b *testing.B) {
			roundTrip, err := time.ParseDuration(cmp.Or(os.Getenv("EFFECTD_BENCH_ROUND_TRIP"), "40ms"))
			testnode.Must(b, err)
			b.Setenv("EFFECTD_BENCH_ROUND_TRIP", roundTrip.String())
			l := newProgramLedger(b)
			if fault == "16-slots" {
				l.slots = 16
			}
			servers := testnode.NewCluster(b, l.begin(), testnode.ClusterOptions{})
			leader, _ := l.serveTwoNodes(servers.URL(0), servers.URL(1))
			time.Sleep(settleTime)
			url := servers.URL(0)
			if strings.HasSuffix(fault, "-killed") {
				leader.Kill()
				if fault == "server-killed" { // along with its node
					servers.Kill(0)
					time.Sleep(settleTime)
				}
				time.Sleep(settleTime)
				url = servers.URL(1)
			}
			b.ReportMetric(float64(l.measure(url, 21, 768))/float64(roundTrip), "round-trips")
		})
	}
}

// BenchmarkSlowDisk delays each fsync of one node and its embedded server.
func BenchmarkSlowDisk(b *testing.B) {
	if _, err := exec.LookPath("strace"); err != nil {
		b.Skip("strace is not installed")
	}
	l := newProgramLedger(b)
	l.measure(l.serveAlone("strace", "-D", "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", slowFsync.Microseconds())), 51, 768)
}

// BenchmarkSlowService shows how `concurrency` limits the rate.
func BenchmarkSlowService(b *testing.B) {
	for _, slots := range []int{16, 64} {
		b.Run(fmt.Sprint("concurrency=", slots), func(b *testing.B) {
			l := newProgramLedger(b)
			l.slots = slots
			l.service.SetHandler(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(slowResponse)
				l.service.RespondOK(w, r)
			})
			l.measure(l.serveAlone(), 3, 12*slots)
		})
	}
}

// BenchmarkIdleExternal counts the context switches of an idle leader and standby on one external
// server, and then those of that server without them.
//
// The last result was 93 a second for the leader, 123 for the standby and 70 for the server. The nodes exchange
// heartbeats twice a second, and the leader polls the queue as often.
func BenchmarkIdleExternal(b *testing.B) {
	l := newProgramLedger(b)
	servers := newSingleServer(b, l.begin())
	l.WriteFile("effectd.yaml", "replicas: 1\n")
	leader, standby := l.serveTwoNodes(servers.URL(0), servers.URL(0))
	time.Sleep(settleTime)
	reportWakeUps(b, map[string]*exec.Cmd{"leader": leader.Cmd, "standby": standby.Cmd})
	standby.Terminate(b)
	reportWakeUps(b, map[string]*exec.Cmd{"lone-node": leader.Cmd})
	leader.Terminate(b)
	reportWakeUps(b, map[string]*exec.Cmd{"server": servers.Members[0].Cmd})
}

func reportWakeUps(b *testing.B, processes map[string]*exec.Cmd) {
	const sample = 10 * time.Second
	before := map[string]int{}
	for name, p := range processes {
		before[name] = countContextSwitches(b, p)
	}
	time.Sleep(sample)
	for name, p := range processes {
		b.ReportMetric(float64(countContextSwitches(b, p)-before[name])/sample.Seconds(), name+"-wakeups/s")
	}
}

func countContextSwitches(b *testing.B, p *exec.Cmd) (total int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.Process.Pid))
	if len(threads) == 0 {
		b.Skip("/proc does not list the threads")
	}
	for _, file := range threads {
		status, _ := os.ReadFile(file)
		for _, rest := range strings.Split(string(status), "ctxt_switches:")[1:] {
			var n int
			_, _ = fmt.Sscan(rest, &n)
			total += n
		}
	}
	return total
}

// newSingleServer starts only the first server of a cluster, without routes.
func newSingleServer(b *testing.B, h *home.Home) *testnode.Cluster {
	key, err := h.LedgerKeyFile()
	testnode.Must(b, err)
	text, err := h.ServerConfig(key, b.TempDir())
	testnode.Must(b, err)
	m := &testnode.ClusterServer{Client: porttest.Free(b), Config: filepath.Join(b.TempDir(), "server.conf")}
	testnode.Must(b, os.WriteFile(m.Config, fmt.Appendf(nil, "%s\nlisten: \"127.0.0.1:%d\"\n", text, m.Client), 0o600))
	c := &testnode.Cluster{TB: b, Members: [3]*testnode.ClusterServer{m}}
	c.Start(0)
	b.Cleanup(func() { c.Kill(0) })
	return c
}

// A programLedger is created and served by the program that is measured.
type programLedger struct {
	*testnode.Fixture
	b       *testing.B
	program string
	service *testnode.Service
	slots   int
}

func newProgramLedger(b *testing.B) *programLedger {
	tiertest.System(b)
	program := os.Getenv("EFFECTD_BENCH_PROGRAM")
	if program == "" {
		program = testkit.Effectd(b)
	}
	b.ReportMetric(0, "ns/op")
	return &programLedger{Fixture: &testnode.Fixture{TB: b, Dir: filepath.Join(b.TempDir(), "data")}, b: b,
		program: program, service: testnode.NewService(b), slots: 64}
}

func (l *programLedger) run(args ...string) error {
	if out, err := exec.Command(l.program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", args[0], err, out)
	}
	return nil
}

// begin creates the keys that external servers need.
func (l *programLedger) begin() *home.Home {
	testnode.Must(l, l.run("nats-config", "--data", l.Dir))
	h, err := home.OpenBegun(l.Dir)
	testnode.Must(l, err)
	return h
}

func (l *programLedger) writeContract() {
	edits := strings.NewReplacer("URL", l.service.URL, "concurrency: 32", fmt.Sprint("concurrency: ", l.slots))
	l.WriteFile("operations/charge.yaml", edits.Replace(testnode.ChargeContract))
}

// serveAlone starts a node with its embedded server under the wrapper, if any, and returns its URL.
func (l *programLedger) serveAlone(wrapper ...string) string {
	testnode.Must(l, l.run("init", "--data", l.Dir))
	l.writeContract()
	address := fmt.Sprint("127.0.0.1:", porttest.Free(l))
	l.AwaitReady(l.LaunchCommand(append(wrapper, l.program, "serve", "--json", "--console", "off", "--data", l.Dir, "--listen", address)))
	return "nats://" + address
}

func (l *programLedger) serveTwoNodes(leaderURL, standbyURL string) (leader, standby *testnode.Process) {
	key, second := filepath.Join(l.Dir, "keys", "ledger.nk"), filepath.Join(l.TempDir(), "second")
	serve := func(dir, url string) *testnode.Process {
		return l.AwaitReady(l.LaunchCommand([]string{l.program, "serve", "--json", "--console", "off", "--data", dir, "--nats", url, "--nkey", key}))
	}
	testnode.Eventually(l, "init succeeds", func() bool { return l.run("init", "--data", l.Dir, "--nats", leaderURL) == nil })
	l.writeContract()
	leader = serve(l.Dir, leaderURL)
	testnode.Must(l, l.run("join", "--data", second, "--nats", standbyURL, "--nkey", key))
	return leader, serve(second, standbyURL)
}

// measure settles some effects one at a time, and then many with 64 in flight: directly, through the
// queue, and from a backlog in the queue. It returns the median latency of a lone effect.
func (l *programLedger) measure(url string, some, many int) time.Duration {
	c := &benchmarkCluster{Fixture: l.Fixture, producer: l.connect(url, "producer"), operator: l.connect(url, "operator")}
	testnode.MustOpenTask(l, c.operator, testnode.NewTaskOpenRequest("shop", 1_000_000))
	var lone, direct, queued, backlog clusterSample
	c.settle(clusterLoad{name: "lone", operation: "charge", inFlight: 1}, some, &lone)
	c.settle(clusterLoad{name: "direct", operation: "charge", inFlight: 64}, many, &direct)
	c.settle(clusterLoad{name: "queued", operation: "charge", inFlight: 64, isQueued: true}, many, &queued)
	testnode.Must(l, l.run(l.asOperator(url, "pause", "--operation", "charge", "--reason", "benchmark")...))
	resume := func() {
		testnode.Must(l, l.run(l.asOperator(url, "resume", "--operation", "charge")...))
		testnode.Eventually(l, "the backlog begins to drain", func() bool { sent, _ := l.service.SendStats(); return sent > c.settled })
	}
	c.settle(clusterLoad{name: "backlog", operation: "charge", inFlight: 64, isQueued: true, release: resume}, many, &backlog)
	l.service.CheckSends(l, c.settled)
	slices.Sort(lone.latencies)
	l.b.ReportMetric(lone.latencies[some/2].Seconds()*1000, "lone-ms")
	l.b.ReportMetric(direct.rate(), "direct/s")
	l.b.ReportMetric(queued.rate(), "queued/s")
	l.b.ReportMetric(backlog.rate(), "backlog/s")
	return lone.latencies[some/2]
}

func (l *programLedger) asOperator(url string, args ...string) []string {
	return append(args, "--data", l.Dir, "--nats", url, "--nkey", filepath.Join(l.Dir, "keys", "operator.nk"))
}
