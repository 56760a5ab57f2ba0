package projector

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

type entrySlice []events.Stored

func (l entrySlice) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	return l[min(from-1, uint64(len(l))):], nil
}

func walkRandomly(seed uint64, entries int) entrySlice {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: seed%4 != 3, Pick: rand.New(rand.NewPCG(seed, 7)).IntN}
	w.Controls = seed%2 == 1
	if w.Controls {
		w.AddControls()
	}
	for len(w.Entries) < entries {
		w.Step()
	}
	return w.Entries
}

// projectWithCheckpoints applies a log, with a checkpoint after each of the given entries. The projection stays open.
func projectWithCheckpoints(t *testing.T, l entrySlice, after ...int) *Projection {
	t.Helper()
	p, err := Open(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	for i, e := range l {
		if err = p.Apply(t.Context(), e); err == nil && slices.Contains(after, i+1) {
			err = p.Checkpoint()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func finishFold(t *testing.T, f *replay.Fold, rest entrySlice) []replay.Moment {
	t.Helper()
	for i := 0; i < len(rest) && !f.Done(); i++ {
		if err := f.Entry(&rest[i]); err != nil {
			t.Fatal(err)
		}
	}
	moments, err := f.Moments()
	if err != nil {
		t.Fatal(err)
	}
	return moments
}

// askEverything returns the answers to many questions about two moments, by the question.
func askEverything(l entrySlice, from, to replay.Moment) map[string][]byte {
	answers := map[string][]byte{}
	add := func(answer any, question ...any) { answers[fmt.Sprintf("%+v", question)] = events.CanonicalOf(answer) }
	tenant := rehearsal.Producer.Tenant
	parts := []replay.Part{{}, {Tenant: tenant}, {Tenant: "nobody"}}
	to.State.EachTask(func(t *aggregate.Task) bool {
		parts = append(parts, replay.Part{Tenant: t.Tenant, Task: t.ID}, replay.Part{Task: t.ID})
		return len(parts) < 12
	})
	for _, part := range parts {
		d, refusal := replay.Compare(from, to, part)
		add(struct {
			D *wire.Difference `json:"d"`
			R *wire.Error      `json:"r"`
		}{d, refusal}, "diff", part)
	}
	for _, state := range wire.States() {
		parts = append(parts, replay.Part{Tenant: tenant, State: state})
	}
	for _, f := range []wire.EffectFilter{{NotDone: true}, {Dropped: true}, {Contradicted: true}, {Outcome: events.OutcomeSucceeded}, {Reason: events.ReasonExpired}} {
		parts = append(parts, replay.Part{Tenant: tenant, EffectFilter: f})
	}
	parts = append(parts, replay.Part{Tenant: tenant, Operation: "charge"}, replay.Part{Tenant: tenant, Search: aggregate.SearchFor("charge")},
		replay.Part{Tenant: tenant, Since: l[len(l)/4].Time, Until: l[len(l)*3/4].Time})
	for _, part := range parts {
		for cursor := ""; ; {
			page := to.List(part, events.EffectID(cursor), 16)
			add(page, "list", part, cursor)
			cursor = page.Cursor
			if cursor == "" {
				break
			}
		}
	}
	keys := map[events.EffectID]events.IdempotencyKey{}
	for _, e := range l {
		for _, ev := range e.Events {
			if d, isPrepared := ev.Data.(events.Prepared); isPrepared {
				keys[ev.EffectID] = d.Binding.IdempotencyKey
			}
			if ev.Type != events.TypeAdmitted {
				continue
			}
			for _, r := range []wire.GetRequest{{EffectID: ev.EffectID}, {IntentSHA256: ev.IntentSHA256}, {IdempotencyKey: string(keys[ev.EffectID])}} {
				x, refusal := to.Find(tenant, r)
				add(struct {
					X *wire.Effect `json:"x"`
					R *wire.Error  `json:"r"`
				}{x, refusal}, "get", r)
			}
		}
	}
	return answers
}

// Invariant R4 of package replay. The points include one inside an entry, and a time after the log's end.
func TestCheckpointAnswersLikeWholeLog(t *testing.T) {
	t.Parallel()
	seed := tiertest.Seed(t)
	for run := range tiertest.Pick[uint64](2, 2, 24) {
		l := walkRandomly(seed-1+run, tiertest.Pick(40, 100, 200))
		random := rand.New(rand.NewPCG(run, 8*seed))
		cut := len(l)/2 + random.IntN(len(l)/2-4)
		p := projectWithCheckpoints(t, l, cut)
		names, _ := listCheckpoints(p.dir)
		first := cut + 1 + random.IntN(min(10, len(l)-cut-1))
		later := []replay.Point{replay.AsOf(l[len(l)-1].Time.Add(48 * time.Hour)), replay.Behind(uint64(first + 1)), {}}[run%3]
		points := []replay.Point{replay.At(events.Position{Seq: uint64(first)}), later}

		c := &openedCheckpoint{path: checkpointPath(p.dir, names[0])}
		if err := c.open(t.Context(), l, func() (Directory, error) { return tempDirectory(t.TempDir()), nil }, 0); err != nil {
			t.Fatal(err)
		}
		if run%2 == 1 {
			c.LimitRecords(2) // the fold then continues in a clone
		}
		fold := replay.NewFrom(c, points...)
		fold.Relieve = c.Relieve
		quick, whole := finishFold(t, fold, l[cut:]), finishFold(t, replay.New(points...), l)
		got, want := askEverything(l, quick[0], quick[1]), askEverything(l, whole[0], whole[1])
		for question := range want {
			if !bytes.Equal(got[question], want[question]) {
				t.Fatalf("run %d: %s from the checkpoint =\n%s\nwant\n%s", run, question, got[question], want[question])
			}
		}
		if err := quick[1].State.Unread(); err != nil || quick[1].Start().Seq != uint64(cut) || !quick[1].State.Evicted() {
			t.Errorf("run %d: started at %s with error %v, want records to be read from entry %d", run, quick[1].Start(), err, cut)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestOpenCheckpointChoosesNewestUsable(t *testing.T) {
	t.Parallel()
	l := walkRandomly(0, 30)
	p := projectWithCheckpoints(t, l, 20, 25)
	names, _ := listCheckpoints(p.dir)
	check := func(what string, log entrySlice, point replay.Point, want uint64, wantErr string) {
		t.Helper()
		c, scratch, err := OpenCheckpoint(t.Context(), p.dir, log, newTempDirectory, point)
		var got uint64
		if c != nil {
			got = c.State().Seq()
			scratch.Close()
		}
		if got != want || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%s: entry %d, error %v; want entry %d, error %q", what, got, err, want, wantErr)
		}
	}
	check("the end", l, replay.Point{}, 25, "")
	check("inside the checkpoint's entry", l, replay.At(events.Position{Seq: 25}), 20, "")
	check("before every checkpoint", l, replay.AsOf(l[19].Time-1), 0, "")
	check("a log that was rolled back", l[:22], replay.Point{}, 20, "")
	check("another history", walkRandomly(2, 30), replay.Point{}, 0, "is not in the log")

	manifests, _ := filepath.Glob(filepath.Join(checkpointPath(p.dir, names[1]), "MANIFEST-*"))
	os.Truncate(manifests[0], 10)
	check("a damaged manifest", l, replay.Point{}, 20, "")
	os.RemoveAll(checkpointPath(p.dir, names[0]))
	os.Mkdir(checkpointPath(p.dir, names[0]), 0o700)
	check("an empty directory", l, replay.Point{}, 0, "checkpoint")
	if err := p.Fault(); err != nil {
		t.Errorf("the projection failed: %v", err)
	}
}

func TestCheckpointIsDueAfterEnoughEvents(t *testing.T) {
	t.Parallel()
	l := walkRandomly(0, 30)
	p := projectWithCheckpoints(t, l, 20)
	names, _ := listCheckpoints(p.dir)
	since := p.State().Head().Events - names[0].events
	once, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct{ every, wantNewest uint64 }{{since + 1, 20}, {since, p.State().Seq()}} {
		p.checkpointLoop(once, c.every)
		if all, _ := listCheckpoints(p.dir); all[len(all)-1].seq != c.wantNewest {
			t.Errorf("every %d events: checkpoints = %v, want the newest at entry %d", c.every, all, c.wantNewest)
		}
	}
}

func TestPruningSparesCheckpointInUse(t *testing.T) {
	t.Parallel()
	l := walkRandomly(0, 30)
	p := projectWithCheckpoints(t, l, 20)
	_, scratch, err := OpenCheckpoint(t.Context(), p.dir, l, newTempDirectory, replay.Point{})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 0} {
		err := pruneCheckpoints(p.dir, 19) // a checkpoint that is ahead of its projection is unwanted
		if left, _ := listCheckpoints(p.dir); err != nil || len(left) != want {
			t.Errorf("checkpoints = %v, %v; want %d", left, err, want)
		}
		scratch.Close()
	}
}

func TestPruningBoundsDiskSpace(t *testing.T) {
	t.Parallel()
	p := projectWithCheckpoints(t, walkRandomly(0, 30), 15, 20, 25)
	names, _ := listCheckpoints(p.dir)
	for i, n := range names { // sparse files stand in for sstables that compactions have replaced
		path := filepath.Join(checkpointPath(p.dir, n), fmt.Sprintf("90000%d.sst", i))
		os.WriteFile(path, nil, 0o600)
		os.Truncate(path, minCheckpointBytes*2/5)
	}
	err := pruneCheckpoints(p.dir, 25)
	if left, _ := listCheckpoints(p.dir); err != nil || len(names) != 3 || !slices.Equal(left, names[1:]) {
		t.Errorf("checkpoints = %v, %v; want the newest two of %v", left, err, names)
	}
}

// A question replays at most as many events as follow its point, and far fewer in the last minute.
func TestThinningBoundsReplayAndCount(t *testing.T) {
	t.Parallel()
	const total, period = 2000, 3 * time.Second
	var all []checkpointName
	for n := uint64(1); n <= total; n++ {
		all = thinCheckpoints(append(all, checkpointName{n, n * checkpointEvents, events.Instant(time.Duration(n) * period)}))
		slices.Reverse(all)
	}
	if len(all) > 50 {
		t.Errorf("%d checkpoints are kept, want at most 50", len(all))
	}
	var previous uint64
	for _, n := range all {
		longest := max(1, total-n.seq)
		if time.Duration(total-n.seq)*period <= time.Minute {
			longest = 1
		}
		if n.seq-previous > longest {
			t.Errorf("the gap before checkpoint %d is %d, want at most %d", n.seq, n.seq-previous, longest)
		}
		previous = n.seq
	}
}
