package embedded_test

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
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Each task's budget covers only some of the effects that users submit.
const (
	perTask  = 6 // effects that users submit
	budgeted = 4 // effects that the budget allows
	askers   = 6 // concurrent users
)

// opInput is the input of one operation in a history.
type asked struct {
	task   int
	effect int // index within the task; -1 reads the task's account
	submit bool
}

// opOutput is the result of one operation.
type got struct {
	none    bool // the ledger reported that nothing was written
	why     string
	open    bool // the outcome is unknown
	refused bool // budget_exceeded
	taken   bool // for a read, the effect is admitted
	used    int  // for an account read, the number of admitted effects
}

// budgetModel is the sequential specification. An effect is admitted once and permanently, if the
// budget allows it, at some point between the call and its reply (SPEC 7, 10, 19). The state is the
// set of admitted effects.
var books = porcupine.NondeterministicModel{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byTask := map[int][]porcupine.Operation{}
		for _, o := range history {
			task := o.Input.(asked).task
			byTask[task] = append(byTask[task], o)
		}
		return slices.Collect(maps.Values(byTask))
	},
	Init: func() []any { return []any{uint64(0)} },
	Step: func(state, input, output any) []any {
		now, in, out := state.(uint64), input.(asked), output.(got)
		this := uint64(1) << max(in.effect, 0)
		has, full := now&this != 0, bits.OnesCount64(now) == budgeted
		after, holds := now, true
		switch {
		case out.none, out.open && (!in.submit || has || full):
		case out.open:
			return []any{now, now | this}
		case in.effect < 0:
			holds = out.used == bits.OnesCount64(now)
		case !in.submit:
			holds = out.taken == has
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
	unexpected atomic.Pointer[wire.Error] // a refusal that no fault explains

	began time.Time
	seen  atomic.Pointer[events.Position] // the latest position in any reply
	done  atomic.Int64                    // calls with a definite result
	lost  atomic.Int64                    // calls without a reply, or refused as unavailable
	mu    sync.Mutex
	all   []porcupine.Operation
	reads []readAt
}

// readAt is a read, with the position at which it was served.
type readAt struct {
	asked
	got
	min, at events.Position
}

// record performs one call. A call without a reply may take effect at any later time. A read that
// specifies the latest known position must reflect every earlier reply. Other reads are checked
// only against the log at the position that they report, because a cluster may serve stale reads
// after a leader change.
func (h *history) record(who int, in asked, named bool, call func(at string) (got, events.Position, error)) {
	begin := time.Since(h.began).Nanoseconds()
	least, at := events.Position{}, ""
	if seen := h.seen.Load(); named && seen != nil {
		least, at = *seen, seen.String()
	}
	out, pos, err := call(at)
	var refusal *wire.Error
	if errors.As(err, &refusal) && refusal.Effect != nil {
		pos = refusal.Effect.Position
	}
	for seen := h.seen.Load(); (seen == nil || seen.Less(pos)) && !h.seen.CompareAndSwap(seen, &pos); {
		seen = h.seen.Load()
	}
	end := time.Since(h.began).Nanoseconds() // any later call sees pos
	switch {
	case errors.As(err, &refusal) && refusal.Code == wire.BudgetExceeded:
		out = got{refused: true}
	case errors.As(err, &refusal) && refusal.Code == wire.LedgerUnavailable, errors.Is(err, client.ErrUnreachable) && !errors.Is(err, client.ErrNoAnswer):
		out = got{none: true, why: err.Error()}
	case errors.As(err, &refusal) && refusal.Code == wire.UnknownEffect && !in.submit:
		out = got{} // the effect was never prepared
	case err != nil:
		out, end = got{open: true}, math.MaxInt64
		if code := codeOf(err); code != "" && code != wire.CommitUnknown && code != wire.WaitTimeout {
			h.unexpected.Store(refusal)
		}
	}
	if out.open || out.none {
		h.lost.Add(1)
	} else {
		h.done.Add(1)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !in.submit && err == nil {
		h.reads = append(h.reads, readAt{in, out, least, pos})
	}
	if in.submit || named {
		h.all = append(h.all, porcupine.Operation{ClientId: who, Input: in, Call: begin, Output: out, Return: end})
	}
}

// runUser sends random requests for the current task until ctx is canceled.
func (h *history) user(ctx context.Context, who int, producer, operator *client.Client, task func() int) {
	random := rand.New(rand.NewPCG(uint64(who), 1))
	for ctx.Err() == nil {
		in := asked{task: task(), effect: random.IntN(perTask), submit: random.IntN(2) == 0}
		if random.IntN(5) == 0 {
			in.effect, in.submit = -1, false
		}
		name := fmt.Sprintf("task-%d", in.task)
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		h.record(who, in, !in.submit && random.IntN(2) == 0, func(at string) (out got, pos events.Position, err error) {
			switch {
			case in.effect < 0:
				t, err := operator.TaskGet(call, wire.TaskGetRequest{TaskID: events.TaskID(name), MinPosition: at})
				b := t.Budgets["effects"]
				return got{used: int(b.Reserved + b.Spent)}, t.Position, err
			case in.submit:
				request := charge(name, fmt.Sprint(in.effect), 1)
				request.TaskID = events.TaskID(name)
				e, err := producer.Submit(call, wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitAdmitted})
				return got{}, e.Position, err
			}
			e, err := producer.Get(call, wire.GetRequest{RunID: events.RunID(name), CausalID: events.CausalID(fmt.Sprint(in.effect)), MinPosition: at})
			return got{taken: e.State != "" && e.State != wire.StatePrepared && e.State != wire.StatePermitted}, e.Position, err
		})
		cancel()
	}
}

// Two nodes share a ledger on three servers. Servers and nodes are killed, frozen and partitioned
// in turn while users continue. Commands, and reads that specify a position, are linearizable. No
// effect is sent twice, and no budget leaks (SPEC 2, 7, 8, 10, 19).
func TestClusterIsLinearizable(t *testing.T) {
	tiertest.System(t)
	s := newService(t)
	r, c := ledgerOn(t, s)
	serving := []string{"--nats", c.url(0), "--nkey", c.keyFile}
	nodes := []*process{r.serve(serving...)}
	heard(t, c.streams(1).Conn(), r.home().LedgerID())
	second := &rig{TB: t, dir: filepath.Join(t.TempDir(), "second")}
	if _, err := embedded.Join(t.Context(), embedded.JoinOptions{Data: second.dir, NATSURL: c.url(1), NKeyFile: c.keyFile, Logger: logger()}); err != nil {
		t.Fatal(err)
	}
	rigs, argss := []*rig{r, second}, [][]string{serving, {"--nats", c.url(1), "--nkey", c.keyFile}}
	nodes = append(nodes, second.serve(argss[1]...))
	if nodes[0].ready.Standby || !nodes[1].ready.Standby {
		t.Fatal("the joined node is not a standby")
	}
	js := c.streams(2)
	operator := dial(t, c.url(2), r.dir, "operator")
	const tasks = 240
	for i := range tasks {
		open := taskRequest(events.TaskID(fmt.Sprintf("task-%d", i)), 1_000_000)
		open.Budgets["effects"] = budgeted
		opens(t, operator, open)
	}
	h := &history{began: time.Now()}
	var others []*client.Client // one per server, so that some stay connected during a fault
	for i := range c.members {
		others = append(others, dial(t, c.url(i), r.dir, "operator"))
	}
	goesOn := func() { t.Helper(); c.goesOn(others, h) }
	frozen := func(p interface{ Signal(os.Signal) error }, until func()) {
		if err := p.Signal(syscall.SIGSTOP); err != nil {
			t.Error(err)
		}
		until()
		if err := p.Signal(syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	}
	faults := []struct {
		name string
		make func()
	}{
		{"nothing", goesOn},
		{"the log's leader is killed", func() { i := c.leader(js); c.kill(i); goesOn(); c.start(i) }},
		{"the log's leader is frozen", func() { i := c.leader(js); frozen(c.members[i].cmd.Process, func() { c.loses(i) }) }},
		{"the log's leader is cut off", func() { i := c.leader(js); c.part(i); c.loses(i); c.heal(i) }},
		{"the log's leader steps down repeatedly", func() {
			for range 8 {
				c.stepDown(js)
				c.leader(js)
				h.awaits(t, &h.done, 20)
			}
		}},
		{"another server is cut off", func() { i := (c.leader(js) + 1) % 3; c.part(i); c.loses(i); c.heal(i) }},
		{"the ledger's leader is killed", func() {
			nodes[0].kill()
			goesOn()
			nodes[0] = rigs[0].serve(argss[0]...)
		}},
		{"the new ledger leader is frozen", func() { frozen(nodes[1].Process, goesOn) }},
		{"all servers but one are killed", func() {
			i := c.leader(js)
			c.kill((i + 1) % 3)
			c.kill((i + 2) % 3)
			h.awaits(t, &h.lost, askers)
			c.start((i + 1) % 3)
			c.start((i + 2) % 3)
		}},
	}
	if tiertest.Pick(true, true, false) { // one failover of the log and one of the ledger
		faults = append(faults[:2], faults[6])
	}
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	var turn atomic.Int64 // rotate through the tasks to keep each search short
	for who := range askers {
		p, o := dial(t, c.url(who), r.dir, "producer"), dial(t, c.url(who), r.dir, "operator")
		group.Go(func() { h.user(ctx, who, p, o, func() int { return int(turn.Load()) % tasks }) })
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
		c.well(js, operator)
		t.Logf("%s: served again after %s, %d answered", f.name, time.Since(began).Round(time.Millisecond), h.done.Load()-before)
	}
	stop()
	group.Wait()
	if refusal := h.unexpected.Load(); refusal != nil {
		t.Errorf("a valid request was refused: %v", refusal)
	}
	if turn.Load() >= tasks {
		t.Logf("%d turns over %d tasks", turn.Load(), tasks)
	}
	for _, part := range books.Partition(telling(h.all)) {
		if result := porcupine.CheckOperationsTimeout(books.ToModel(), part, time.Minute); result != porcupine.Ok {
			t.Errorf("linearizability of %d operations on one task: %s%s%s", len(part), result, shortest(part), denied(h.all, part[0].Input.(asked).task))
		}
	}
	c.afterwards(t, r, s, h)
}

// awaitHealthy waits until all replicas of the log are current and a node accepts writes.
func (c *cluster) well(js jetstream.JetStream, operator *client.Client) {
	c.Helper()
	n, lacks := 0, ""
	defer func() {
		if c.Failed() {
			c.Logf("last unmet condition: %s", lacks)
		}
	}()
	eventually(c, "the cluster is healthy again", func() bool {
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		s, err := js.Stream(ctx, wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil || len(s.CachedInfo().Cluster.Replicas) != 2 {
			lacks = fmt.Sprint("the log: ", err)
			return false
		}
		for _, peer := range s.CachedInfo().Cluster.Replicas {
			if !peer.Current || peer.Offline {
				lacks = fmt.Sprintf("a server of the log: %+v", *peer)
				return false
			}
		}
		n++
		_, err = operator.TaskOpen(ctx, taskRequest(events.TaskID(fmt.Sprintf("well-%d-%d", n, time.Now().UnixNano())), 1))
		lacks = fmt.Sprint("the leader: ", err)
		return err == nil
	})
}

// pruneHistory removes operations that fit any order and would only slow the search: calls without
// effect, reads without a reply, and all but the first unanswered submit of each effect.
func telling(all []porcupine.Operation) (kept []porcupine.Operation) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	open := map[asked]bool{}
	for _, o := range all {
		in, out := o.Input.(asked), o.Output.(got)
		if out.none || out.open && (!in.submit || open[in]) {
			continue
		}
		open[in] = open[in] || out.open
		kept = append(kept, o)
	}
	return kept
}

// shortestFailure formats the end of the shortest prefix that is not linearizable, using a
// time-limited search.
func shortest(part []porcupine.Operation) string {
	n := sort.Search(len(part), func(n int) bool {
		return porcupine.CheckOperationsTimeout(books.ToModel(), part[:n], 5*time.Second) != porcupine.Ok
	})
	var b strings.Builder
	for _, o := range part[max(0, n-40):min(n, len(part))] {
		fmt.Fprintf(&b, "\n%d  %.3f to %.3f ms  %s", o.ClientId, float64(o.Call)/1e6, float64(o.Return)/1e6, books.DescribeOperation(o.Input, o.Output))
	}
	return b.String()
}

// formatUnwritten formats the submits of a task that were reported as not written.
func denied(all []porcupine.Operation, task int) string {
	var b strings.Builder
	for _, o := range all {
		if in, out := o.Input.(asked), o.Output.(got); in.task == task && in.submit && out.none {
			fmt.Fprintf(&b, "\nnot written: effect %d, %.3f to %.3f ms: %s", in.effect, float64(o.Call)/1e6, float64(o.Return)/1e6, out.why)
		}
	}
	return b.String()
}

// awaitCalls waits until the counter has increased by more.
func (h *history) awaits(t testing.TB, ended *atomic.Int64, more int64) {
	t.Helper()
	from := ended.Load()
	eventually(t, "enough calls complete", func() bool { return ended.Load() >= from+more })
}

// awaitProgress waits until the rest of the cluster accepts writes and has served a number of
// calls.
func (c *cluster) goesOn(others []*client.Client, h *history) {
	c.Helper()
	n := 0
	eventually(c, "the remaining servers accept writes", func() bool {
		n++
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		_, err := others[n%len(others)].TaskOpen(ctx, taskRequest(events.TaskID(fmt.Sprintf("on-%d-%d", n, time.Now().UnixNano())), 1))
		return err == nil
	})
	h.awaits(c, &h.done, 200)
}

// checkFinalState checks the log against the service and the reads, once nothing is in flight.
func (c *cluster) afterwards(t *testing.T, r *rig, s *service, h *history) {
	t.Helper()
	operator := dial(t, c.url(0), r.dir, "operator")
	eventually(t, "nothing is in flight", func() bool {
		status, err := operator.Status(t.Context())
		return err == nil && status.Effects[wire.StateAdmitted]+status.Effects[wire.StateDispatched] == 0
	})
	log, err := eventlog.Attach(t.Context(), c.streams(0), eventlog.Config{LedgerID: r.home().LedgerID(), Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
	a := audit.New()
	admitted, succeeded, unknown := map[asked]events.Position{}, 0, 0
	names := map[events.EffectID]asked{}
	for _, entry := range readAll(t, log) {
		a.Entry(entry)
		for i, ev := range entry.Events {
			switch d := ev.Data.(type) {
			case events.Prepared:
				var in asked
				_, _ = fmt.Sscanf(string(d.Context.RunID)+" "+string(d.Context.CausalID), "task-%d %d", &in.task, &in.effect)
				names[ev.EffectID] = in
			case events.Admitted:
				admitted[names[ev.EffectID]] = events.Position{Seq: entry.Seq, Index: i}
			case events.Settled:
				succeeded += oneIf(d.Outcome == events.OutcomeSucceeded)
			case events.Unknown:
				unknown++
			}
		}
	}
	if first := a.Report().First; first != nil {
		t.Errorf("the log: %+v", first)
	}
	n, twice := s.total()
	if len(twice) > 0 || n < succeeded || n > succeeded+unknown {
		t.Errorf("%d sends at the service: %d succeeded, %d are unknown; more than once: %v", n, succeeded, unknown, twice)
	}
	for _, read := range h.reads {
		used := 0
		for of, at := range admitted {
			used += oneIf(of.task == read.task && !read.at.Less(at))
		}
		at, ever := admitted[asked{task: read.task, effect: read.effect}]
		if read.at.Less(read.min) || read.effect < 0 && read.used != used || read.effect >= 0 && read.taken != (ever && !read.at.Less(at)) {
			t.Fatalf("a read does not match the log at its position: %+v", read)
		}
	}
	t.Logf("%d admitted, %d sent, %d succeeded, %d unknown; %d reads match the log", len(admitted), n, succeeded, unknown, len(h.reads))
}

func oneIf(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
