package clustertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Each task's budget covers only some of the effects that users submit.
const (
	effectsPerTask  = 6 // number of effects that users submit to each task
	budgetedEffects = 4 // number of effects that each task's budget allows
	concurrentUsers = 6 // number of users that send requests at the same time
)

// opInput is the input of one operation in a history.
type opInput struct {
	task   int
	effect int // index of the effect within its task, or -1 to read the task's account
	submit bool
}

// opOutput is the result of one operation.
type opOutput struct {
	unwritten bool // the ledger reported that nothing was written
	why       string
	unknown   bool // the outcome is unknown
	refused   bool // the request was refused with `budget_exceeded`
	admitted  bool // for a read, whether the effect is admitted
	used      int  // for an account read, the number of admitted effects
}

// budgetModel is the sequential specification that histories are checked against. Its state is the
// set of admitted effects. If the budget allows it, an effect is admitted exactly once, at some
// point between the call and its reply, and then stays admitted (specification sections 7, 10, 19).
var budgetModel = porcupine.NondeterministicModel{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byTask := map[int][]porcupine.Operation{}
		for _, o := range history {
			task := o.Input.(opInput).task
			byTask[task] = append(byTask[task], o)
		}
		return slices.Collect(maps.Values(byTask))
	},
	Init: func() []any { return []any{uint64(0)} },
	Step: func(state, input, output any) []any {
		now, in, out := state.(uint64), input.(opInput), output.(opOutput)
		this := uint64(1) << max(in.effect, 0)
		has, full := now&this != 0, bits.OnesCount64(now) == budgetedEffects
		after, holds := now, true
		switch {
		case out.unwritten, out.unknown && (!in.submit || has || full):
		case out.unknown:
			return []any{now, now | this}
		case in.effect < 0:
			holds = out.used == bits.OnesCount64(now)
		case !in.submit:
			holds = out.admitted == has
		case out.refused:
			holds = !has && full
		default:
			after, holds = now|this, has || !full
		}
		if !holds {
			return nil
		}
		return []any{after}
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v → %+v", input, output) },
}

// A history records the users' calls and their results.
type history struct {
	unexpected atomic.Pointer[wire.Error] // a refusal that cannot be explained by an injected fault

	began time.Time
	seen  atomic.Pointer[events.Position] // the highest log position seen in any reply
	done  atomic.Int64                    // number of calls that returned a definite result
	// lost counts the calls that got no reply or found the ledger unavailable.
	lost  atomic.Int64
	mu    sync.Mutex
	all   []porcupine.Operation
	reads []positionedRead
}

// A positionedRead records a read and the log position at which it was served.
type positionedRead struct {
	opInput
	opOutput
	min, at events.Position
}

// record performs one call and adds it to the history. A call that gets no reply may take effect at
// any later time.
//
// A read that specifies the latest known log position must reflect every earlier reply. Any other
// read is checked only against the log at the position that the read reports, because a cluster can
// serve stale reads after a leader change.
func (h *history) record(who int, in opInput, named bool, call func(at string) (opOutput, events.Position, error)) {
	begin := time.Since(h.began).Nanoseconds()
	minimum, at := events.Position{}, ""
	if seen := h.seen.Load(); named && seen != nil {
		minimum, at = *seen, seen.String()
	}
	out, pos, err := call(at)
	var refusal *wire.Error
	if errors.As(err, &refusal) && refusal.Effect != nil {
		pos = refusal.Effect.Position
	}
	for seen := h.seen.Load(); (seen == nil || seen.Less(pos)) && !h.seen.CompareAndSwap(seen, &pos); {
		seen = h.seen.Load()
	}
	// Read the end time after updating h.seen, so that any call that starts later sees pos.
	end := time.Since(h.began).Nanoseconds()
	switch {
	case errors.As(err, &refusal) && refusal.Code == wire.BudgetExceeded:
		out = opOutput{refused: true}
	case errors.As(err, &refusal) && refusal.Code == wire.LedgerUnavailable, errors.Is(err, client.ErrUnreachable) && !errors.Is(err, client.ErrNoAnswer):
		out = opOutput{unwritten: true, why: err.Error()}
	case errors.As(err, &refusal) && refusal.Code == wire.UnknownEffect && !in.submit:
		out = opOutput{} // the effect was never prepared
	case err != nil:
		out, end = opOutput{unknown: true}, math.MaxInt64
		if code := testnode.RefusalCode(err); code != "" && code != wire.CommitUnknown && code != wire.WaitTimeout {
			h.unexpected.Store(refusal)
		}
	}
	if out.unknown || out.unwritten {
		h.lost.Add(1)
	} else {
		h.done.Add(1)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !in.submit && err == nil {
		h.reads = append(h.reads, positionedRead{in, out, minimum, pos})
	}
	if in.submit || named {
		h.all = append(h.all, porcupine.Operation{ClientId: who, Input: in, Call: begin, Output: out, Return: end})
	}
}

// runUser sends random requests for the current task until ctx is canceled.
func (h *history) runUser(ctx context.Context, seed uint64, who int, producer, operator *client.Client, task func() int) {
	random := rand.New(rand.NewPCG(uint64(who), seed))
	for ctx.Err() == nil {
		in := opInput{task: task(), effect: random.IntN(effectsPerTask), submit: random.IntN(2) == 0}
		if random.IntN(5) == 0 {
			in.effect, in.submit = -1, false
		}
		name := fmt.Sprintf("task-%d", in.task)
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		h.record(who, in, !in.submit && random.IntN(2) == 0, func(at string) (out opOutput, pos events.Position, err error) {
			switch {
			case in.effect < 0:
				t, err := operator.TaskGet(call, wire.TaskGetRequest{TaskID: events.TaskID(name), MinPosition: at})
				b := t.Budgets["effects"]
				return opOutput{used: int(b.Reserved + b.Spent)}, t.Position, err
			case in.submit:
				request := testnode.NewChargeRequest(name, fmt.Sprint(in.effect), 1)
				request.TaskID = events.TaskID(name)
				e, err := producer.Submit(call, wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitAdmitted})
				return opOutput{}, e.Position, err
			}
			e, err := producer.Get(call, wire.GetRequest{RunID: events.RunID(name), CausalID: events.CausalID(fmt.Sprint(in.effect)), MinPosition: at})
			return opOutput{admitted: e.State != "" && e.State != wire.StatePrepared && e.State != wire.StatePermitted}, e.Position, err
		})
		cancel()
	}
}

// Two nodes share a ledger that is stored on three servers. While users keep sending requests, the
// servers and nodes are killed, frozen and partitioned in turn. In the soak tier, single servers also
// lose power. The test checks that all commands, and all reads that specify a log position, are
// linearizable. It also checks that no effect is sent twice and that no budget is leaked
// (specification sections 2, 7, 8, 10, 19).
func TestClusterIsLinearizable(t *testing.T) {
	tiertest.System(t)
	s := testnode.NewService(t)
	seed := tiertest.Seed(t)
	isSoak := tiertest.Pick(false, false, true)
	var disks [3]*loopDisk
	var stores [3]string
	if isSoak {
		for i := range disks {
			disks[i] = newLoopDisk(t)
			stores[i] = disks[i].store()
		}
	}
	r, c := testnode.NewClusterFixtureWith(t, testnode.ClusterOptions{Stores: stores}, s)
	serving := []string{"--nats", c.URLs(0), "--nkey", c.KeyFile}
	nodes := []*testnode.Process{r.Serve(serving...)}
	testnode.AwaitLeader(t, c.ConnectJetStream(1).Conn(), r.OpenHome().LedgerID())
	operator := testnode.Dial(t, c.URLs(2), r.Dir, "operator")
	c.AwaitRouting(r)
	// Open the tasks first. Beside a standby, a leader that has stalled replies with commit_unknown.
	tasks := tiertest.Pick(240, 240, 480)
	for i := range tasks {
		open := testnode.NewTaskOpenRequest(events.TaskID(fmt.Sprintf("task-%d", i)), 1_000_000)
		open.Budgets["effects"] = budgetedEffects
		testnode.MustOpenTask(t, operator, open)
	}
	second := &testnode.Fixture{TB: t, Dir: filepath.Join(t.TempDir(), "second")}
	if _, err := offline.Join(t.Context(), offline.JoinOptions{Data: second.Dir, NATSURL: c.URLs(1), NKeyFile: c.KeyFile, Logger: testnode.NewLogger()}); err != nil {
		t.Fatal(err)
	}
	rigs, nodeArgs := []*testnode.Fixture{r, second}, [][]string{serving, {"--nats", c.URLs(1), "--nkey", c.KeyFile}}
	nodes = append(nodes, second.Serve(nodeArgs[1]...))
	if nodes[0].Ready.Standby || !nodes[1].Ready.Standby {
		t.Fatal("the joined node is not a standby")
	}
	js := c.ConnectJetStream(2)
	h := &history{began: time.Now()}
	var others []*client.Client // one per server, so that some stay connected during a fault
	for i := range c.Members {
		others = append(others, testnode.Dial(t, c.URLs(i), r.Dir, "operator"))
	}
	waitForProgress := func() { t.Helper(); awaitProgress(c, others, h) }
	frozen := func(p interface{ Signal(os.Signal) error }, until func()) {
		if err := p.Signal(syscall.SIGSTOP); err != nil {
			t.Error(err)
		}
		until()
		if err := p.Signal(syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	}
	powerCuts := 0
	cutPower := func(i int) {
		c.Kill(i)
		t.Logf("server %d has lost power, and unsynced changes to %d of its files", i, disks[i].cutPower())
		powerCuts++
	}
	faults := []struct {
		name string
		make func()
	}{
		{"nothing", waitForProgress},
		{"the log's leader is killed", func() { i := c.Leader(js); c.Kill(i); waitForProgress(); c.Start(i) }},
		{"the log's leader is frozen", func() { i := c.Leader(js); frozen(c.Members[i].Cmd.Process, func() { c.AwaitServerLoss(i) }) }},
		{"the log's leader is cut off", func() { i := c.Leader(js); c.Partition(i); c.AwaitServerLoss(i); c.Heal(i) }},
		{"the log's leader steps down repeatedly", func() {
			for range 8 {
				c.StepDown(js)
				c.Leader(js)
				h.awaitCalls(t, &h.done, 20)
			}
		}},
		{"another server is cut off", func() { i := (c.Leader(js) + 1) % 3; c.Partition(i); c.AwaitServerLoss(i); c.Heal(i) }},
		{"the ledger's leader is killed", func() {
			nodes[0].Kill()
			waitForProgress()
			nodes[0] = rigs[0].Serve(nodeArgs[0]...)
		}},
		{"the new ledger leader is frozen", func() { frozen(nodes[1].Process, waitForProgress) }},
		{"all servers but one are killed", func() {
			i := c.Leader(js)
			c.Kill((i + 1) % 3)
			c.Kill((i + 2) % 3)
			h.awaitCalls(t, &h.lost, concurrentUsers)
			c.Start((i + 1) % 3)
			c.Start((i + 2) % 3)
		}},
		{"the log's leader loses power", func() { i := c.Leader(js); cutPower(i); waitForProgress(); c.Start(i) }},
		{"another server loses power", func() { i := (c.Leader(js) + 1) % 3; cutPower(i); waitForProgress(); c.Start(i) }},
		// Two intact replicas would hide a loss. Here, the server that has lost power forms a quorum with
		// one that lacks the latest entries, so these survive only if it had synced them.
		{"the only reachable copy loses power", func() {
			leader := c.Leader(js)
			current, behind := (leader+1)%3, (leader+2)%3
			c.Kill(behind)
			waitForProgress()
			c.Kill(leader)
			cutPower(current)
			c.Start(behind)
			c.Start(current)
			waitForProgress()
			c.Start(leader)
		}},
	}
	// In the shorter test tiers, run just one NATS server failover and one node failover.
	if !isSoak {
		faults = append(faults[:2], faults[6])
	}
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	var turn atomic.Int64 // rotate through the tasks so that each linearizability check stays short
	for who := range concurrentUsers {
		p, o := testnode.Dial(t, c.URLs(who), r.Dir, "producer"), testnode.Dial(t, c.URLs(who), r.Dir, "operator")
		group.Go(func() { h.runUser(ctx, seed, who, p, o, func() int { return int(turn.Load()) % tasks }) })
	}
	group.Go(func() {
		tick := time.NewTicker(500 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				turn.Add(1)
			case <-ctx.Done():
				return
			}
		}
	})
	for _, f := range faults {
		before := h.done.Load()
		f.make()
		began := time.Now()
		awaitHealthy(c, js, operator)
		t.Logf("%s: served again after %s, %d answered", f.name, time.Since(began).Round(time.Millisecond), h.done.Load()-before)
	}
	stop()
	group.Wait()
	if isSoak && powerCuts == 0 {
		t.Error("power cuts = 0, want at least one")
	}
	if refusal := h.unexpected.Load(); refusal != nil {
		t.Errorf("a valid request was refused: %v", refusal)
	}
	if int(turn.Load()) >= tasks {
		t.Logf("%d turns over %d tasks", turn.Load(), tasks)
	}
	for _, part := range budgetModel.Partition(pruneHistory(h.all)) {
		if result := porcupine.CheckOperationsTimeout(budgetModel.ToModel(), part, time.Minute); result != porcupine.Ok {
			t.Errorf("linearizability of %d operations on one task: %s%s%s", len(part), result, formatShortestFailingPrefix(part), formatUnwrittenSubmissions(h.all, part[0].Input.(opInput).task))
		}
	}
	checkFinalState(c, t, r, s, h)
}

// awaitHealthy waits until all replicas of the log are current and a node accepts writes.
func awaitHealthy(c *testnode.Cluster, js jetstream.JetStream, operator *client.Client) {
	c.Helper()
	n, missing := 0, ""
	defer func() {
		if c.Failed() {
			c.Logf("last unmet condition: %s", missing)
		}
	}()
	testnode.Eventually(c, "the cluster is healthy again", func() bool {
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		s, err := js.Stream(ctx, wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil || len(s.CachedInfo().Cluster.Replicas) != 2 {
			missing = fmt.Sprint("the log: ", err)
			return false
		}
		for _, peer := range s.CachedInfo().Cluster.Replicas {
			if !peer.Current || peer.Offline {
				missing = fmt.Sprintf("a server of the log: %+v", *peer)
				return false
			}
		}
		n++
		_, err = operator.TaskOpen(ctx, testnode.NewTaskOpenRequest(events.TaskID(fmt.Sprintf("well-%d-%d", n, time.Now().UnixNano())), 1))
		missing = fmt.Sprint("the leader: ", err)
		return err == nil
	})
}

// pruneHistory removes the operations that are consistent with any ordering and would only slow
// down the linearizability checker. These are calls that had no effect, reads that got no reply,
// and all but the first unanswered submission of each effect.
func pruneHistory(all []porcupine.Operation) (kept []porcupine.Operation) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	open := map[opInput]bool{}
	for _, o := range all {
		in, out := o.Input.(opInput), o.Output.(opOutput)
		if out.unwritten || out.unknown && (!in.submit || open[in]) {
			continue
		}
		open[in] = open[in] || out.unknown
		kept = append(kept, o)
	}
	return kept
}

// formatShortestFailingPrefix searches for the shortest prefix of the history that is not
// linearizable, and formats the last operations in that prefix. Each step of the search has a time
// limit.
func formatShortestFailingPrefix(part []porcupine.Operation) string {
	n := sort.Search(len(part), func(n int) bool {
		return porcupine.CheckOperationsTimeout(budgetModel.ToModel(), part[:n], 5*time.Second) != porcupine.Ok
	})
	var b strings.Builder
	for _, o := range part[max(0, n-40):min(n, len(part))] {
		fmt.Fprintf(&b, "\n%d  %.3f to %.3f ms  %s", o.ClientId, float64(o.Call)/1e6, float64(o.Return)/1e6, budgetModel.DescribeOperation(o.Input, o.Output))
	}
	return b.String()
}

// formatUnwrittenSubmissions formats the submissions to the given task for which the ledger
// reported that nothing was written.
func formatUnwrittenSubmissions(all []porcupine.Operation, task int) string {
	var b strings.Builder
	for _, o := range all {
		if in, out := o.Input.(opInput), o.Output.(opOutput); in.task == task && in.submit && out.unwritten {
			fmt.Fprintf(&b, "\nnot written: effect %d, %.3f to %.3f ms: %s", in.effect, float64(o.Call)/1e6, float64(o.Return)/1e6, out.why)
		}
	}
	return b.String()
}

// awaitCalls waits until the counter has increased by the given amount.
func (h *history) awaitCalls(t testing.TB, ended *atomic.Int64, more int64) {
	t.Helper()
	from := ended.Load()
	testnode.Eventually(t, "enough calls complete", func() bool { return ended.Load() >= from+more })
}

// awaitProgress waits until the servers that are not affected by the current fault accept writes,
// and the users have completed another 200 calls.
func awaitProgress(c *testnode.Cluster, others []*client.Client, h *history) {
	c.Helper()
	n := 0
	testnode.Eventually(c, "the remaining servers accept writes", func() bool {
		n++
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		_, err := others[n%len(others)].TaskOpen(ctx, testnode.NewTaskOpenRequest(events.TaskID(fmt.Sprintf("on-%d-%d", n, time.Now().UnixNano())), 1))
		return err == nil
	})
	h.awaitCalls(c, &h.done, 200)
}

// checkFinalState waits until no effect is in flight, and then checks that the log agrees with the
// requests that the service received and with the recorded reads.
func checkFinalState(c *testnode.Cluster, t *testing.T, r *testnode.Fixture, s *testnode.Service, h *history) {
	t.Helper()
	operator := testnode.Dial(t, c.URLs(0), r.Dir, "operator")
	testnode.Eventually(t, "nothing is in flight", func() bool {
		status, err := operator.Status(t.Context())
		return err == nil && status.Effects[wire.StateAdmitted]+status.Effects[wire.StateDispatched] == 0
	})
	log, err := eventlog.Attach(t.Context(), c.ConnectJetStream(0), eventlog.Config{LedgerID: r.OpenHome().LedgerID(), Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
	a := audit.New()
	admitted, succeeded, unknown := map[opInput]events.Position{}, 0, 0
	names := map[events.EffectID]opInput{}
	for _, entry := range testnode.ReadAll(t, log) {
		a.Entry(entry)
		for i, ev := range entry.Events {
			switch d := ev.Data.(type) {
			case events.Prepared:
				var in opInput
				_, _ = fmt.Sscanf(string(d.Context.RunID)+" "+string(d.Context.CausalID), "task-%d %d", &in.task, &in.effect)
				names[ev.EffectID] = in
			case events.Admitted:
				admitted[names[ev.EffectID]] = events.Position{Seq: entry.Seq, Index: i}
			case events.Settled:
				succeeded += testnode.BoolToInt(d.Outcome == events.OutcomeSucceeded)
			case events.Unknown:
				unknown++
			}
		}
	}
	if first := a.Report().First; first != nil {
		t.Errorf("the log: %+v", first)
	}
	n, twice := s.SendStats()
	if len(twice) > 0 || n < succeeded || n > succeeded+unknown {
		t.Errorf("%d sends at the service: %d succeeded, %d are unknown; more than once: %v", n, succeeded, unknown, twice)
	}
	for _, read := range h.reads {
		used := 0
		for of, at := range admitted {
			used += testnode.BoolToInt(of.task == read.task && !read.at.Less(at))
		}
		at, ever := admitted[opInput{task: read.task, effect: read.effect}]
		if read.at.Less(read.min) || read.effect < 0 && read.used != used || read.effect >= 0 && read.admitted != (ever && !read.at.Less(at)) {
			t.Fatalf("a read does not match the log at its position: %+v", read)
		}
	}
	t.Logf("%d admitted, %d sent, %d succeeded, %d unknown; %d reads match the log", len(admitted), n, succeeded, unknown, len(h.reads))
}
