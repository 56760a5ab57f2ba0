package embedded_test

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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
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
func BenchmarkSlowNetwork(b *testing.B) {
	for _, fault := range []string{"steady", "16-slots", "node-killed", "server-killed"} {
		b.Run(fault, func(b *testing.B) {
			roundTrip, err := time.ParseDuration(cmp.Or(os.Getenv("EFFECTD_BENCH_ROUND_TRIP"), "40ms"))
			must(b, err)
			b.Setenv("EFFECTD_BENCH_ROUND_TRIP", roundTrip.String())
			l := newProgramLedger(b)
			if fault == "16-slots" {
				l.slots = 16
			}
			servers := newCluster(b, l.begin(), [3]string{})
			leader, _ := l.serveTwoNodes(servers.url(0), servers.url(1))
			time.Sleep(settleTime)
			url := servers.url(0)
			if strings.HasSuffix(fault, "-killed") {
				leader.kill()
				if fault == "server-killed" { // along with its node
					servers.kill(0)
					time.Sleep(settleTime)
				}
				time.Sleep(settleTime)
				url = servers.url(1)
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
			l.service.setHandler(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(slowResponse)
				l.service.respondOK(w, r)
			})
			l.measure(l.serveAlone(), 3, 12*slots)
		})
	}
}

// BenchmarkIdleExternal counts the context switches of an idle leader and standby on one external
// server, and then those of that server without them.
func BenchmarkIdleExternal(b *testing.B) {
	l := newProgramLedger(b)
	servers := newSingleServer(b, l.begin())
	l.writeFile("effectd.yaml", "replicas: 1\n")
	leader, standby := l.serveTwoNodes(servers.url(0), servers.url(0))
	time.Sleep(settleTime)
	reportWakeUps(b, map[string]*exec.Cmd{"leader": leader.Cmd, "standby": standby.Cmd})
	standby.terminate(b)
	reportWakeUps(b, map[string]*exec.Cmd{"lone-node": leader.Cmd})
	leader.terminate(b)
	reportWakeUps(b, map[string]*exec.Cmd{"server": servers.members[0].cmd})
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
func newSingleServer(b *testing.B, h *home.Home) *cluster {
	key, err := h.LedgerKeyFile()
	must(b, err)
	text, err := h.ServerConfig(key, b.TempDir())
	must(b, err)
	m := &clusterServer{client: porttest.Free(b), config: filepath.Join(b.TempDir(), "server.conf")}
	must(b, os.WriteFile(m.config, fmt.Appendf(nil, "%s\nlisten: \"127.0.0.1:%d\"\n", text, m.client), 0o600))
	c := &cluster{TB: b, members: [3]*clusterServer{m}}
	c.start(0)
	b.Cleanup(func() { c.kill(0) })
	return c
}

// A programLedger is created and served by the program that is measured.
type programLedger struct {
	*fixture
	b       *testing.B
	program string
	service *fakePaymentService
	slots   int
}

func newProgramLedger(b *testing.B) *programLedger {
	tiertest.System(b)
	program := os.Getenv("EFFECTD_BENCH_PROGRAM")
	if program == "" {
		var err error
		program, err = buildEffectdOnce()
		must(b, err)
	}
	b.ReportMetric(0, "ns/op")
	return &programLedger{fixture: &fixture{TB: b, dir: filepath.Join(b.TempDir(), "data")}, b: b,
		program: program, service: newService(b), slots: 64}
}

func (l *programLedger) run(args ...string) error {
	if out, err := exec.Command(l.program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", args[0], err, out)
	}
	return nil
}

// begin creates the keys that external servers need.
func (l *programLedger) begin() *home.Home {
	must(l, l.run("nats-config", "--data", l.dir))
	h, err := home.OpenBegun(l.dir)
	must(l, err)
	return h
}

func (l *programLedger) writeContract() {
	edits := strings.NewReplacer("URL", l.service.URL, "concurrency: 32", fmt.Sprint("concurrency: ", l.slots))
	l.writeFile("operations/charge.yaml", edits.Replace(chargeContract))
}

// serveAlone starts a node with its embedded server under the wrapper, if any, and returns its URL.
func (l *programLedger) serveAlone(wrapper ...string) string {
	must(l, l.run("init", "--data", l.dir))
	l.writeContract()
	address := fmt.Sprint("127.0.0.1:", porttest.Free(l))
	l.awaitReady(l.launchCommand(append(wrapper, l.program, "serve", "--json", "--console", "off", "--data", l.dir, "--listen", address)))
	return "nats://" + address
}

func (l *programLedger) serveTwoNodes(leaderURL, standbyURL string) (leader, standby *process) {
	key, second := filepath.Join(l.dir, "keys", "ledger.nk"), filepath.Join(l.TempDir(), "second")
	serve := func(dir, url string) *process {
		return l.awaitReady(l.launchCommand([]string{l.program, "serve", "--json", "--console", "off", "--data", dir, "--nats", url, "--nkey", key}))
	}
	eventually(l, "init succeeds", func() bool { return l.run("init", "--data", l.dir, "--nats", leaderURL) == nil })
	l.writeContract()
	leader = serve(l.dir, leaderURL)
	must(l, l.run("join", "--data", second, "--nats", standbyURL, "--nkey", key))
	return leader, serve(second, standbyURL)
}

// measure settles some effects one at a time, and then many with 64 in flight: directly, through the
// queue, and from a backlog in the queue. It returns the median latency of a lone effect.
func (l *programLedger) measure(url string, some, many int) time.Duration {
	connect := func(who events.Principal) *client.Client {
		c, err := client.Dial(url, filepath.Join(l.dir, "keys", string(who)+".nk"), "main", who)
		must(l, err)
		l.Cleanup(c.Close)
		return c
	}
	c := &benchmarkCluster{fixture: l.fixture, producer: connect("producer"), operator: connect("operator")}
	mustOpenTask(l, c.operator, newTaskOpenRequest("shop", 1_000_000))
	var lone, direct, queued, backlog clusterSample
	c.settle(clusterLoad{name: "lone", operation: "charge", inFlight: 1}, some, &lone)
	c.settle(clusterLoad{name: "direct", operation: "charge", inFlight: 64}, many, &direct)
	c.settle(clusterLoad{name: "queued", operation: "charge", inFlight: 64, isQueued: true}, many, &queued)
	must(l, l.run(l.asOperator(url, "pause", "--operation", "charge", "--reason", "benchmark")...))
	resume := func() {
		must(l, l.run(l.asOperator(url, "resume", "--operation", "charge")...))
		eventually(l, "the backlog begins to drain", func() bool { sent, _ := l.service.sendStats(); return sent > c.settled })
	}
	c.settle(clusterLoad{name: "backlog", operation: "charge", inFlight: 64, isQueued: true, release: resume}, many, &backlog)
	l.service.checkSends(l, c.settled)
	slices.Sort(lone.latencies)
	l.b.ReportMetric(lone.latencies[some/2].Seconds()*1000, "lone-ms")
	l.b.ReportMetric(direct.rate(), "direct/s")
	l.b.ReportMetric(queued.rate(), "queued/s")
	l.b.ReportMetric(backlog.rate(), "backlog/s")
	return lone.latencies[some/2]
}

func (l *programLedger) asOperator(url string, args ...string) []string {
	return append(args, "--data", l.dir, "--nats", url, "--nkey", filepath.Join(l.dir, "keys", "operator.nk"))
}
