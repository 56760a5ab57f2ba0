package recoverytest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// A damageFixture is a stopped ledger whose log spans several storage blocks. It also provides
// other data directories, whose files tests can substitute for the ledger's own. Tests work on a
// copy of the fixture and never modify the original.
type damageFixture struct {
	dir     string
	earlier string // an older copy of this ledger's directory, with fewer effects
	other   string // the directory of an unrelated ledger
	entries []events.Stored
	created time.Time // creation time of the stream
	effects []events.EffectID
	service *testnode.Service
}

func newDamageFixture(t *testing.T) *damageFixture {
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	sc := &damageFixture{dir: r.Dir, service: s}
	for i := range 4 {
		sc.effects = append(sc.effects, r.Submit("r", fmt.Sprint(i)).EffectID)
	}
	r.Stop()
	sc.earlier = filepath.Join(t.TempDir(), "earlier")
	copyDir(t, r.Dir, sc.earlier)
	r.Start()
	p := r.UserClient("producer")
	for i := range 160 { // write enough data to overflow one 8 MiB block
		big := testnode.NewChargeRequest("big", fmt.Sprint(i), 5)
		big.Payload = events.Raw(`{"account":"a","amount":5,"note":"` + strings.Repeat("n", 56<<10) + `"}`)
		if _, err := p.Prepare(t.Context(), big); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 4 {
		sc.effects = append(sc.effects, r.Submit("s", fmt.Sprint(i)).EffectID)
	}
	r.Stop()
	sc.entries = r.ReadStoredLog()
	r.WithStore(func(js jetstream.JetStream) {
		st, err := js.Stream(t.Context(), wire.LogStream)
		if err != nil {
			t.Fatal(err)
		}
		sc.created = st.CachedInfo().Created.UTC()
	})
	other := testnode.Start(t, s)
	other.Submit("r", "c")
	other.Stop()
	sc.other = other.Dir
	return sc
}

// copy copies the fixture's data directory, and returns a stopped test node that uses the copy.
func (df *damageFixture) copy(t *testing.T) *testnode.Fixture {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	copyDir(t, df.dir, dir)
	r := &testnode.Fixture{TB: t, Dir: dir, Opts: embedded.Options{Data: dir, Listen: "127.0.0.1:0", Logger: testnode.NewLogger()}}
	t.Cleanup(r.Stop)
	return r
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	// Remove place.json, so that a node can start on the copy without the owner having to confirm
	// its new location.
	if err := os.Remove(filepath.Join(to, "place.json")); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}

// lastSeq returns the sequence number of the last entry.
func (df *damageFixture) lastSeq() uint64 { return uint64(len(df.entries)) }

// middleEntry returns an entry that is not referenced by the index or the anchor.
func (df *damageFixture) middleEntry() events.Stored { return df.entries[len(df.entries)-8] }

func logStreamDir(r *testnode.Fixture) string {
	return filepath.Join(r.Dir, "nats", "jetstream", "EFFECTD", "streams", wire.LogStream)
}

// replaceDir replaces a subdirectory with a copy of another directory.
func replaceDir(r *testnode.Fixture, name, by string) {
	r.Helper()
	r.Remove(name)
	copyDir(r, by, filepath.Join(r.Dir, name))
}

// editBlock rewrites the block file that contains an entry. The log must have several blocks.
func editBlock(r *testnode.Fixture, e events.Stored, change func(file []byte, at int) []byte) {
	r.Helper()
	editBlockWithMinCount(r, 2, e, change)
}

func editBlockWithMinCount(r *testnode.Fixture, minimum int, e events.Stored, change func(file []byte, at int) []byte) {
	r.Helper()
	names, err := filepath.Glob(filepath.Join(logStreamDir(r), "msgs", "*.blk"))
	if err != nil || len(names) < minimum {
		r.Fatalf("want %d blocks: %v %v", minimum, names, err)
	}
	for _, name := range names {
		file, err := os.ReadFile(name)
		if err != nil {
			r.Fatal(err)
		}
		if at := bytes.Index(file, e.Body); at >= 0 {
			if err := os.WriteFile(name, change(file, at), 0o600); err != nil {
				r.Fatal(err)
			}
			return
		}
	}
	r.Fatalf("entry %d is in no block", e.Seq)
}

// flipBit changes one bit of an entry's payload.
func flipBit(r *testnode.Fixture, e events.Stored) {
	r.Helper()
	editBlock(r, e, func(file []byte, at int) []byte {
		file[at+len(e.Body)/2] ^= 1
		return file
	})
}

// truncateInEntry truncates the block in the middle of an entry.
func truncateInEntry(r *testnode.Fixture, e events.Stored) {
	r.Helper()
	editBlock(r, e, func(file []byte, at int) []byte { return file[:at+len(e.Body)/2] })
}

const (
	streamIndexPath = "nats/jetstream/EFFECTD/streams/EFFECTS/msgs/index.db"
	firstBlockPath  = "nats/jetstream/EFFECTD/streams/EFFECTS/msgs/1.blk"
	logStreamPath   = "nats/jetstream/EFFECTD/streams/EFFECTS"
)

// editAnchor replaces the anchor with a modified copy.
func editAnchor(r *testnode.Fixture, change func(*anchor.Mark)) {
	r.Helper()
	a, err := anchor.Open(vfs.Default, r.OpenHome().AnchorDir())
	if err != nil {
		r.Fatal(err)
	}
	m := a.Load()
	_ = a.Close()
	change(&m)
	r.Remove("anchor")
	if err := anchor.Create(vfs.Default, r.OpenHome().AnchorDir(), m); err != nil {
		r.Fatal(err)
	}
}

// countSettledBefore counts the effects that are settled before entry seq.
func (df *damageFixture) countSettledBefore(seq uint64) (n int) {
	for _, id := range df.effects {
		n += testnode.CountEvents(df.entries[:seq-1], events.TypeSettled, id)
	}
	return n
}

// checkUntrusted starts the node twice, and checks that each time it serves only reads and does not
// change the log (specification section 16). The `foreign` argument is the number of messages that
// the test added to the stream in order to damage it.
func (df *damageFixture) checkUntrusted(t *testing.T, r *testnode.Fixture, readable int, foreign uint64, wantText ...string) {
	t.Helper()
	for range 2 {
		r.Start()
		ready := r.Node.Ready()
		if !ready.Ready || ready.Trusted {
			t.Fatalf("%+v", ready)
		}
		t.Log(ready.Reason)
		for _, want := range wantText {
			if !strings.Contains(ready.Reason, want) {
				t.Errorf("reason %q does not contain %q", ready.Reason, want)
			}
		}
		df.checkReads(t, r, ready, readable)
		for what, err := range map[string]error{"submit": df.submit(t, r), "task.open": df.openTask(t, r), "reload": r.Node.Reload(t.Context())} {
			if testnode.RefusalCode(err) != wire.LedgerUntrusted && !(readable == 0 && testnode.RefusalCode(err) == wire.Forbidden) {
				t.Errorf("%s: %v", what, err)
			}
		}
		r.Stop()
	}
	df.checkUnchanged(t, r, foreign)
}

func (df *damageFixture) checkReads(t *testing.T, r *testnode.Fixture, ready embedded.Ready, readable int) {
	t.Helper()
	if readable == 0 { // the state is empty, so there are no users either
		return
	}
	status := r.Status()
	if status.Trusted || status.Reason != ready.Reason || status.Dispatching {
		t.Errorf("%+v", status)
	}
	for i, id := range df.effects[:readable] {
		if e := r.GetEffect(id); e.State != wire.StateSettled {
			t.Errorf("effect %d: %s", i, testnode.FormatEffect(e))
		}
	}
	list, err := r.UserClient("operator").List(t.Context(), wire.ListRequest{State: "settled"})
	if err != nil || len(list.Items) != readable {
		t.Errorf("%d effects are listed, want %d: %v", len(list.Items), readable, err)
	}
	if _, err := r.UserClient("producer").TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "shop"}); err != nil {
		t.Error(err)
	}
	if _, err := r.UserClient("producer").Operations(t.Context()); err != nil {
		t.Error(err)
	}
}

func (df *damageFixture) submit(t *testing.T, r *testnode.Fixture) error {
	_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("after", "c", 5)})
	return err
}

func (df *damageFixture) openTask(t *testing.T, r *testnode.Fixture) error {
	_, err := r.UserClient("operator").TaskOpen(t.Context(), testnode.NewTaskOpenRequest("after", 1))
	return err
}

// checkUnchanged checks that the stream, if it exists, has no new or rewritten entries.
func (df *damageFixture) checkUnchanged(t *testing.T, r *testnode.Fixture, foreign uint64) {
	t.Helper()
	r.WithStore(func(js jetstream.JetStream) {
		st, err := js.Stream(t.Context(), wire.LogStream)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		last := st.CachedInfo().State.LastSeq
		if last > df.lastSeq()+foreign {
			t.Fatalf("the stream grew to entry %d", last)
		}
		if st.CachedInfo().Created.UTC() != df.created {
			return // the stream belongs to another ledger
		}
		for seq := uint64(1); seq <= min(last, df.lastSeq()); seq++ {
			m, err := st.GetMsg(t.Context(), seq)
			if err == nil && !bytes.Equal(m.Data, df.entries[seq-1].Body) {
				t.Fatalf("entry %d was rewritten", seq)
			}
		}
	})
	if n, twice := df.service.SendStats(); len(twice) > 0 || n > len(df.effects)+1 {
		t.Fatalf("%d sends at the service; more than once: %v", n, twice)
	}
}

// publishToLog stores a message in the log, bypassing the writer.
func publishToLog(r *testnode.Fixture, body string) {
	r.Helper()
	r.WithStore(func(js jetstream.JetStream) {
		if _, err := js.Publish(r.Context(), wire.LogSubject, []byte(body)); err != nil {
			r.Fatal(err)
		}
	})
}

// editStreamConfig changes the configuration of the log's stream.
func editStreamConfig(r *testnode.Fixture, change func(*jetstream.StreamConfig)) {
	r.Helper()
	r.WithStore(func(js jetstream.JetStream) {
		st, err := js.Stream(r.Context(), wire.LogStream)
		if err != nil {
			r.Fatal(err)
		}
		c := st.CachedInfo().Config
		change(&c)
		if _, err := js.UpdateStream(r.Context(), c); err != nil {
			r.Fatal(err)
		}
	})
}

// checkTrusted checks that the node either finds no damage or repairs the damage automatically.
func (df *damageFixture) checkTrusted(t *testing.T, r *testnode.Fixture) {
	t.Helper()
	r.Start()
	if ready := r.Node.Ready(); !ready.Trusted {
		t.Fatal(ready.Reason)
	}
	for i, id := range df.effects {
		if e := r.GetEffect(id); e.State != wire.StateSettled {
			t.Errorf("effect %d: %s", i, testnode.FormatEffect(e))
		}
	}
	if again := r.Submit("r", "0"); again.EffectID != df.effects[0] || !again.Repeat {
		t.Error(testnode.FormatEffect(again))
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}
