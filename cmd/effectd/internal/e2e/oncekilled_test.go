package e2e

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Eight processes compete for the same keys, while they and the leader are killed and replies are lost.
// The workers' own record decides whether a function ran twice.
func TestOnceSurvivesKills(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	keys, nodeKills := tiertest.Pick(0, 150, 2000), tiertest.Pick(0, 1, 8)
	for name, nodes := range map[string]int{"one node": 1, "cluster": tiertest.Pick(0, 2, 3)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := startKillableLedger(t, nodes)
			record := actionRecord(filepath.Join(t.TempDir(), "record"))
			l.runWorkers(record, keys, nodeKills)
			done := record.judge(t)
			l.settleOpenKeys(l.awaitAttention(keys), done)
			effectd(t, "verify", "--data", l.dirs[0]).want(t, 0)
		})
	}
}

// A killableLedger has nodes in child processes, whose HTTP addresses survive a restart.
type killableLedger struct {
	*testing.T
	dirs, addresses, flags []string
	nodes                  []*backgroundCmd
	token                  string           // the producer's
	operators              []*client.Client // one for each node
}

func startKillableLedger(t *testing.T, nodes int) *killableLedger {
	l := &killableLedger{T: t, nodes: make([]*backgroundCmd, nodes)}
	for range nodes {
		l.dirs, l.addresses = append(l.dirs, t.TempDir()), append(l.addresses, fmt.Sprint("127.0.0.1:", porttest.Free(t)))
	}
	do := func(args ...string) string {
		t.Helper()
		return effectd(t, append(args, "--data", l.dirs[0])...).want(t, 0).out
	}
	if nodes == 1 {
		do("init")
	} else {
		_, url := startNATS(t, do("nats-config", "--store", t.TempDir()))
		for _, dir := range l.dirs {
			writeFileInDir(t, dir, "effectd.yaml", "replicas: 1\n")
		}
		do("init", "--nats", url)
		l.flags = []string{"--nats", url, "--nkey", filepath.Join(l.dirs[0], "keys", "ledger.nk"), "--bootstrap"}
	}
	writeFileInDir(t, l.dirs[0], "operations/job.yaml", "{name: job, version: 1, payload: plain, timeout: 1s, adapter: {kind: caller}, reconcile: {by_caller: true}}")
	l.startNode(0)
	do("task", "open", "default", "-b", "effects=1000000", "--holder", "producer")
	l.token = strings.TrimSpace(do("user", "token", "producer"))
	operatorToken := do("user", "token", "operator")
	for i := range nodes {
		l.operators = append(l.operators, l.dial(i, operatorToken))
	}
	for i := 1; i < nodes; i++ {
		l.startNode(i)
	}
	return l
}

func (l *killableLedger) dial(node int, token string) *client.Client {
	c, err := client.Open(l.Context(), client.Config{APIURL: "http://" + l.addresses[node], Token: token})
	if err != nil {
		l.Fatal(err)
	}
	l.Cleanup(c.Close)
	return c
}

func (l *killableLedger) startNode(i int) {
	args := []string{"serve", "--json", "--data", l.dirs[i], "--listen", "127.0.0.1:0", "--console", l.addresses[i]}
	cmd := exec.Command(testkit.Effectd(l.T), append(args, l.flags...)...)
	cmd.Env = append(os.Environ(), "EFFECTD_ROOT_KEY="+testRootKey)
	l.nodes[i] = startChildProcess(l.T, cmd).wantReady(l.T)
}

// awaitLeader returns the index of the running node that leads.
func (l *killableLedger) awaitLeader() (leader int) {
	eventually(l.T, "a node leads", func() bool {
		leader = slices.IndexFunc(l.operators, func(c *client.Client) bool {
			status, err := c.Status(l.Context())
			return err == nil && !status.Standby
		})
		return leader >= 0
	})
	return leader
}

// killLeader kills the leader, and restarts it once any standby has taken over.
func (l *killableLedger) killLeader() {
	i := l.awaitLeader()
	l.nodes[i].signalAndWait(l.T, syscall.SIGKILL)
	if len(l.nodes) > 1 {
		l.awaitLeader()
	}
	l.startNode(i)
}

// startLossyProxy forwards each request to a random node, and drops every tenth reply. It holds the
// first reply about each key until the test has received from newKeys, so that faults keep pace.
func (l *killableLedger) startLossyProxy(ctx context.Context, newKeys chan<- struct{}) *httptest.Server {
	var seen sync.Map
	var replies atomic.Int64
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	l.Cleanup(transport.CloseIdleConnections)
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		forward, _ := http.NewRequest(r.Method, "http://"+l.addresses[rand.N(len(l.addresses))]+r.URL.Path, bytes.NewReader(body))
		forward.Header = r.Header
		reply, err := transport.RoundTrip(forward)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer reply.Body.Close()
		var begin wire.BeginRequest
		if json.Unmarshal(body, &begin) == nil && begin.Key != "" && reply.StatusCode == http.StatusOK {
			if _, isOld := seen.LoadOrStore(begin.Key, true); !isOld {
				select {
				case newKeys <- struct{}{}:
				case <-ctx.Done():
				}
			}
		}
		if replies.Add(1)%10 == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(reply.StatusCode)
		io.Copy(w, reply.Body)
	}))
}

// runWorkers injects faults until every key has been begun, and then kills all workers.
func (l *killableLedger) runWorkers(record actionRecord, keys, nodeKills int) {
	seed := tiertest.Seed(l.T)
	ctx, cancel := context.WithCancel(l.Context())
	newKeys, kills := make(chan struct{}), make(chan struct{})
	proxy := l.startLossyProxy(ctx, newKeys)
	var workers sync.WaitGroup
	var begun, started atomic.Int64
	defer proxy.Close()
	defer workers.Wait()
	defer cancel()
	for range 8 {
		workers.Go(func() {
			for ctx.Err() == nil {
				life, kill := context.WithCancel(ctx)
				go func() {
					select {
					case <-kills:
						kill()
					case <-life.Done():
					}
				}()
				worker := exec.CommandContext(life, os.Args[0], onceWorkerCommand, string(record), fmt.Sprint(max(0, begun.Load()-10), keys, seed+uint64(started.Add(1))))
				worker.Env = []string{"EFFECTD_URL=" + proxy.URL, "EFFECTD_TOKEN=" + l.token}
				if out, _ := worker.CombinedOutput(); len(out) > 0 {
					l.Logf("worker: %s", out)
				}
				kill()
			}
		})
	}
	random := rand.New(rand.NewPCG(seed, 0))
	killsLeaderAt := random.Perm(keys * 9 / 10)[:nodeKills]
	for n := range keys {
		select {
		case <-newKeys:
			begun.Add(1)
		case <-time.After(waitTimeout):
			l.Fatalf("begun keys = %d, want %d", n, keys)
		}
		if slices.Contains(killsLeaderAt, n) {
			l.killLeader()
		} else if random.IntN(15) == 0 {
			kills <- struct{}{}
		}
	}
	l.Logf("killed %d workers and %d leaders", started.Load(), nodeKills)
}

// listLatest returns the latest attempt of each key, among the effects that match the filter.
func (l *killableLedger) listLatest(filter wire.EffectFilter) map[string]wire.Effect {
	latest := map[string]wire.Effect{}
	for request := (wire.ListRequest{EffectFilter: filter, Limit: 500}); ; {
		page, err := l.operators[0].List(l.Context(), request)
		if err != nil {
			l.Fatal(err)
		}
		for _, x := range page.Items {
			if key := wire.KeyOfStep(x.CausalID); latest[key].EffectID == "" { // newest first
				latest[key] = x
			}
		}
		if page.Cursor == "" {
			return latest
		}
		request.Cursor = page.Cursor
	}
}

// awaitAttention waits until every key is done or needs attention, and returns the latest attempts.
func (l *killableLedger) awaitAttention(keys int) (latest map[string]wire.Effect) {
	var open wire.Effect
	defer func() {
		if l.Failed() {
			l.Logf("last unreported effect: %+v", open)
		}
	}()
	eventually(l.T, "every open key needs attention", func() bool {
		latest = l.listLatest(wire.EffectFilter{})
		reported := l.listLatest(wire.EffectFilter{Attention: true})
		for key, x := range latest {
			// An attempt that can still start counts as underway for a minute, which only the soak tier awaits.
			isExcused := x.Replaceable && x.Outcome == "" && tiertest.Pick(true, true, false)
			if x.Advice != wire.AdviceDone && reported[key].State != x.State && !isExcused {
				open = x
				return false
			}
		}
		return len(latest) == keys
	})
	effectd(l.T, "attention", "--data", l.dirs[0]).want(l.T, 1).wantStdout(l.T, "job", "unknown")
	return latest
}

// settleOpenKeys repeats every key that cannot run again, with a check that reads the workers' record.
func (l *killableLedger) settleOpenKeys(latest map[string]wire.Effect, done map[string]string) {
	producer, checked := l.dial(0, l.token), map[bool]int{}
	for n := range len(latest) {
		key := strconv.Itoa(n)
		want, isDone := done[key]
		if latest[key].Replaceable && !isDone {
			continue
		}
		var x wire.Effect
		got, err := client.Once(l.Context(), "job", key, nil, func(context.Context) (string, error) { return "a second run", nil },
			client.WithClient(producer), client.WithSnapshot(&x), client.WithCheck(func(context.Context) (string, bool, error) {
				checked[isDone]++
				return want, isDone, nil
			}))
		if got != want || errors.Is(err, client.ErrOutcomeUnknown) == isDone || (x.Advice == wire.AdviceDone) != isDone {
			l.Errorf("key %s = %q, %v with advice %s, want %q", key, got, err, x.Advice, want)
		}
	}
	l.Logf("%d keys were done; check settled %d, and left %d unknown", len(done), checked[true], checked[false])
	if len(checked) < 2 {
		l.Error("want unknown keys that were done, and others that were not")
	}
}

// onceWorkerCommand makes the test binary a worker of [TestOnceSurvivesKills].
const onceWorkerCommand = "once-worker"

// An actionRecord is the path of a file in which the workers note what they do, without effectd. Each
// line has an event, a key and a value.
type actionRecord string

func (r actionRecord) add(event, key, value string) {
	file, err := os.OpenFile(string(r), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		defer file.Close()
		// The length divides a page, so that a kill cannot tear the line.
		_, err = fmt.Fprintf(file, "%-15s %-15s %-31s\n", event, key, value)
	}
	if err != nil {
		panic(err)
	}
}

// judge checks the order of the events, and returns the value of each key that was done.
func (r actionRecord) judge(t *testing.T) map[string]string {
	t.Helper()
	done, hasStarted := map[string]string{}, map[string]bool{}
	for line := range strings.Lines(readFile(t, string(r))) {
		fields := strings.Fields(line)
		switch key, value := fields[1], fields[2]; fields[0] {
		case "started":
			if hasStarted[key] {
				t.Errorf("key %s ran again, want that only after a run that did nothing", key)
			}
			hasStarted[key] = true
		case "nothing":
			hasStarted[key] = false
		case "done":
			done[key] = value
		case "returned":
			if value != done[key] {
				t.Errorf("key %s returned %q, want %q", key, value, done[key])
			}
		default:
			t.Errorf("a worker recorded %q, want no unexpected error", line)
		}
	}
	return done
}

// runOnceWorker calls Once for each key in turn until it is killed. Its arguments are the record, and a
// list of the first key, the number of keys and a seed.
func runOnceWorker(record actionRecord, numbers string) {
	var first, keys, seed uint64
	if _, err := fmt.Sscan(numbers, &first, &keys, &seed); err != nil {
		panic(err)
	}
	random, parent := rand.New(rand.NewPCG(seed, 0)), os.Getppid()
	for n := first; os.Getppid() == parent; n++ {
		key := strconv.FormatUint(n%keys, 10)
		value, err := client.Once(context.Background(), "job", key, nil, func(context.Context) (string, error) {
			return record.act(key, random)
		}, client.WithWait(0))
		switch {
		case err == nil:
			record.add("returned", key, value)
		case errors.Is(err, client.ErrAlreadyDone), errors.Is(err, client.ErrMismatch), errors.Is(err, client.ErrInvalid):
			fmt.Fprintln(os.Stderr, err)
			record.add("error", key, "-")
		}
	}
	os.Exit(1)
}

// act is the protected function. It fails or dies at random, before or after the action.
func (r actionRecord) act(key string, random *rand.Rand) (string, error) {
	value := strconv.FormatUint(random.Uint64(), 36)
	r.add("started", key, value)
	fate := random.IntN(40)
	switch fate {
	case 0, 1, 2:
		r.add("nothing", key, value)
		return "", client.ErrNothingDone
	case 3:
		r.add("nothing", key, value)
		return "", client.ErrDeclined
	case 4, 5:
		return "", os.ErrDeadlineExceeded
	}
	r.add("done", key, value)
	switch fate {
	case 6:
		return "", syscall.Kill(os.Getpid(), syscall.SIGKILL)
	case 7, 8, 9:
		return "", os.ErrDeadlineExceeded
	}
	return value, nil
}
