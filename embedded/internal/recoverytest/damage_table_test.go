package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/projector/anchor"
)

// TestNodeDetectsStorageDamage checks how a node handles silent corruption of its store, and an
// anchor or projection that is missing or wrong. A node that cannot trust its store must keep
// serving reads, report why and where the check failed, and leave the store unchanged
// (specification sections 16, 18).
func TestNodeDetectsStorageDamage(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	sc := newDamageFixture(t)
	at := func(seq uint64) string { return fmt.Sprintf("entry %d", seq) }
	last, all, middle := sc.entries[sc.lastSeq()-1], len(sc.effects), sc.middleEntry()
	anchored := fmt.Sprintf("the last entry recorded in the anchor is %d", last.Seq)
	swap := func(what, by string) func(*testnode.Fixture) {
		return func(r *testnode.Fixture) { replaceDir(r, what, filepath.Join(by, what)) }
	}
	lose := func(what ...string) func(*testnode.Fixture) { return func(r *testnode.Fixture) { r.Remove(what...) } }
	mark := func(change func(*anchor.Mark)) func(*testnode.Fixture) {
		return func(r *testnode.Fixture) { editAnchor(r, change) }
	}
	weaken := func(change func(*jetstream.StreamConfig)) func(*testnode.Fixture) {
		return func(r *testnode.Fixture) { editStreamConfig(r, change) }
	}
	for name, c := range map[string]struct {
		damage   func(*testnode.Fixture)
		readable int // number of effects that can still be read
		foreign  uint64
		wantText string
	}{
		"flipped bit at the end":                  {func(r *testnode.Fixture) { flipBit(r, last) }, all, 0, at(last.Seq)},
		"flipped bit without projection":          {func(r *testnode.Fixture) { flipBit(r, middle); r.Remove("projection") }, sc.countSettledBefore(middle.Seq), 0, at(middle.Seq)},
		"flipped bit without index":               {func(r *testnode.Fixture) { flipBit(r, middle); r.Remove(streamIndexPath) }, all, 0, at(middle.Seq)},
		"flipped bit, index and projection gone":  {func(r *testnode.Fixture) { flipBit(r, middle); r.Remove(streamIndexPath, "projection") }, sc.countSettledBefore(middle.Seq), 0, at(middle.Seq)},
		"torn tail":                               {func(r *testnode.Fixture) { truncateInEntry(r, last) }, all, 0, "entry"},
		"torn tail without index":                 {func(r *testnode.Fixture) { truncateInEntry(r, last); r.Remove(streamIndexPath) }, all, 0, at(last.Seq)},
		"torn further back":                       {func(r *testnode.Fixture) { truncateInEntry(r, middle); r.Remove(streamIndexPath) }, all, 0, at(middle.Seq)},
		"missing block":                           {lose(firstBlockPath), all, 0, "entry"},
		"missing block without index":             {lose(firstBlockPath, streamIndexPath), all, 0, "entry"},
		"missing block and projection":            {lose(firstBlockPath, "projection"), 0, 0, "entry"},
		"missing stream":                          {lose(logStreamPath), all, 0, anchored},
		"missing stream and projection":           {lose(logStreamPath, "projection"), 0, 0, anchored},
		"empty store":                             {lose("nats/jetstream"), all, 0, anchored},
		"no store":                                {lose("nats"), all, 0, anchored},
		"no anchor":                               {lose("anchor"), all, 0, "the anchor is missing"},
		"no anchor and no stream":                 {lose("anchor", logStreamPath), all, 0, "missing"},
		"damaged anchor":                          {func(r *testnode.Fixture) { r.WriteFile("anchor/anchor", "nonsense") }, all, 0, "the anchor is damaged"},
		"anchor of another ledger":                {swap("anchor", sc.other), all, 0, "another ledger"},
		"anchor of another store":                 {mark(func(m *anchor.Mark) { m.Fingerprint = events.ZeroDigest }), all, 0, "fingerprint"},
		"anchor ahead of the log":                 {mark(func(m *anchor.Mark) { m.Seq += 5 }), all, 0, at(last.Seq + 1)},
		"anchor with a different digest":          {mark(func(m *anchor.Mark) { m.SHA256 = events.ZeroDigest }), all, 0, at(last.Seq)},
		"stream of another ledger":                {swap("nats", sc.other), all, 0, "fingerprint"},
		"stream of another ledger, no projection": {func(r *testnode.Fixture) { swap("nats", sc.other)(r); r.Remove("projection") }, 0, 0, "fingerprint"},
		"stream rolled back":                      {swap("nats", sc.earlier), all, 0, "entry"},
		"stream and projection rolled back":       {func(r *testnode.Fixture) { swap("nats", sc.earlier)(r); swap("projection", sc.earlier)(r) }, 4, 0, "entry"},
		"a foreign message":                       {func(r *testnode.Fixture) { publishToLog(r, `{"forged":true}`) }, all, 1, at(last.Seq + 1)},
		"the last entry twice":                    {func(r *testnode.Fixture) { publishToLog(r, string(last.Body)) }, all, 1, at(last.Seq + 1)},
		"message limit":                           {weaken(func(c *jetstream.StreamConfig) { c.MaxMsgs = 1_000_000 }), all, 0, "limits the number of messages"},
		"age limit":                               {weaken(func(c *jetstream.StreamConfig) { c.MaxAge = 1000 * time.Hour }), all, 0, "limits the age"},
		"age limit, no projection": {func(r *testnode.Fixture) {
			weaken(func(c *jetstream.StreamConfig) { c.MaxAge = time.Hour })(r)
			r.Remove("projection")
		}, 0, 0, "limits the age"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := sc.copy(t)
			c.damage(r)
			sc.checkUntrusted(t, r, c.readable, c.foreign, c.wantText)
		})
	}
	t.Run("repaired", func(t *testing.T) { sc.testRepairs(t) })
	t.Run("forked", func(t *testing.T) { sc.testFork(t) })
	t.Run("old damage", func(t *testing.T) { sc.testOldDamage(t) })
}

// testRepairs covers the kinds of damage that a node repairs automatically: damage to the
// projection, to the stream's index, or to one of the anchor's two slots.
func (df *damageFixture) testRepairs(t *testing.T) {
	garble := func(pattern string) func(*testnode.Fixture) {
		return func(r *testnode.Fixture) {
			names, err := filepath.Glob(filepath.Join(r.Dir, "projection", pattern))
			if err != nil || len(names) == 0 {
				r.Fatal("nothing to damage: ", pattern, err)
			}
			for _, name := range names {
				b, err := os.ReadFile(name)
				if err != nil {
					r.Fatal(err)
				}
				for i := len(b) / 3; i < len(b); i += 97 {
					b[i] ^= 0x55
				}
				if err := os.WriteFile(name, b, 0o600); err != nil {
					r.Fatal(err)
				}
			}
		}
	}
	for name, damage := range map[string]func(*testnode.Fixture){
		"nothing":                      func(*testnode.Fixture) {},
		"projection lost":              func(r *testnode.Fixture) { r.Remove("projection") },
		"projection garbled":           garble("*.sst"),
		"manifest garbled":             garble("MANIFEST-*"),
		"table lost":                   func(r *testnode.Fixture) { removeMatchingFiles(r, "projection/*.sst") },
		"projection older":             func(r *testnode.Fixture) { replaceDir(r, "projection", filepath.Join(df.earlier, "projection")) },
		"projection of another ledger": func(r *testnode.Fixture) { replaceDir(r, "projection", filepath.Join(df.other, "projection")) },
		"index of the stream lost":     func(r *testnode.Fixture) { r.Remove(streamIndexPath) },
		"first slot of the anchor":     func(r *testnode.Fixture) { corruptAnchorSlot(r, 0) },
		"second slot of the anchor":    func(r *testnode.Fixture) { corruptAnchorSlot(r, 1) },
		"anchor behind":                func(r *testnode.Fixture) { replaceDir(r, "anchor", filepath.Join(df.earlier, "anchor")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := df.copy(t)
			damage(r)
			df.checkTrusted(t, r)
		})
	}
}

func removeMatchingFiles(r *testnode.Fixture, pattern string) {
	r.Helper()
	names, err := filepath.Glob(filepath.Join(r.Dir, pattern))
	if err != nil || len(names) == 0 {
		r.Fatal("nothing to damage: ", pattern, err)
	}
	for _, name := range names {
		if err := os.Remove(name); err != nil {
			r.Fatal(err)
		}
	}
}

// corruptAnchorSlot damages one of the anchor's two slots.
func corruptAnchorSlot(r *testnode.Fixture, n int) {
	r.Helper()
	file := filepath.Join(r.Dir, "anchor", "anchor")
	b, err := os.ReadFile(file)
	if err != nil {
		r.Fatal(err)
	}
	b[len(b)/2*n+100] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		r.Fatal(err)
	}
}

// testFork forks the log by running an earlier copy of the ledger independently of the original. A
// node that has the original ledger's anchor must detect the fork, no matter how long the forked
// log is.
func (df *damageFixture) testFork(t *testing.T) {
	r := df.copy(t)
	dir := filepath.Join(t.TempDir(), "fork")
	copyDir(t, df.earlier, dir)
	fork := &testnode.Fixture{TB: t, Dir: dir, Opts: r.Opts}
	fork.Opts.Data = dir
	t.Cleanup(fork.Stop)
	fork.Start()
	for i := 0; fork.LastSeq() <= df.lastSeq(); i++ {
		fork.OpenTask(events.TaskID(fmt.Sprint("fork-", i)), 1)
	}
	fork.Stop()
	replaceDir(r, "nats", filepath.Join(dir, "nats"))
	replaceDir(r, "projection", filepath.Join(dir, "projection"))
	r.Start()
	if ready, want := r.Node.Ready(), fmt.Sprintf("entry %d", df.lastSeq()); ready.Trusted || !strings.Contains(ready.Reason, want) {
		t.Fatalf("%+v, want %s", ready, want)
	} else {
		t.Log(ready.Reason)
	}
	if e := r.GetEffect(df.effects[0]); e.EffectID != df.effects[0] {
		t.Error(testnode.FormatEffect(e))
	}
}

// testOldDamage flips a bit in an old entry of a long log. The node does not check old entries at
// startup, but both a log reader and the node's background scrub must report the damage.
func (df *damageFixture) testOldDamage(t *testing.T) {
	r := df.copy(t)
	flipBit(r, df.middleEntry())
	r.Start()
	_, err := testnode.ReadLogPrefix(context.Background(), r.AttachLog(), df.lastSeq())
	var distrust *eventlog.Distrust
	if !errors.As(err, &distrust) || distrust.Seq != df.middleEntry().Seq {
		t.Fatalf("%v, want entry %d", err, df.middleEntry().Seq)
	}
	wantText := fmt.Sprintf("entry %d", df.middleEntry().Seq)
	testnode.Eventually(t, "the scrub finds the damage", func() bool { return strings.Contains(r.Status().Reason, wantText) })
}

// If the log is short, the node verifies all of it before serving any requests.
func TestShortLogIsVerifiedBeforeServing(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	for i := range 4 {
		r.Submit("r", fmt.Sprint(i))
	}
	r.Stop()
	flipped := r.ReadStoredLog()[5]
	editBlockWithMinCount(r, 1, flipped, func(file []byte, at int) []byte {
		file[at+len(flipped.Body)/2] ^= 1
		return file
	})
	r.Start()
	if ready, want := r.Node.Ready(), fmt.Sprintf("entry %d", flipped.Seq); ready.Trusted || !strings.Contains(ready.Reason, want) {
		t.Errorf("%+v, want %s", ready, want)
	}
}
