package safeguard_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

const payloadKeep = 30 * time.Minute

// A protectedLedger is a node with protected payloads, whose backup is updated only on request.
type protectedLedger struct {
	*testnode.Fixture
	js       jetstream.JetStream
	store    backupstore.Store
	skip     func(time.Duration)
	effects  map[string]events.EffectID // by step
	subjects map[string]string          // by step
}

func startProtectedLedger(t testing.TB, location string, edits ...func(string) string) *protectedLedger {
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	x := r.SwitchToExternalServer(edits...)
	r.WriteFile("effectd.yaml", fmt.Sprintf("replicas: 1\nbackup: %s\nbackup_every: 24h\npayload_keep: %s\n", location, payloadKeep))
	store, err := backupstore.Open(location)
	testnode.Must(t, err)
	l := &protectedLedger{Fixture: r, js: x.Connect(), store: store, skip: r.UseSkippingClock(),
		effects: map[string]events.EffectID{}, subjects: map[string]string{}}
	r.Start()
	t.Cleanup(r.Stop)
	r.OpenTask("shop", 1_000_000)
	return l
}

func (l *protectedLedger) stream() jetstream.Stream {
	stream, err := l.js.Stream(l.Context(), wire.PayloadStream)
	testnode.Must(l, err)
	return stream
}

func (l *protectedLedger) note(step string, e wire.Effect, err error) {
	l.Helper()
	testnode.Must(l, err)
	stream := l.stream()
	m, err := stream.GetMsg(l.Context(), stream.CachedInfo().State.LastSeq)
	testnode.Must(l, err)
	l.effects[step], l.subjects[step] = e.EffectID, m.Subject
}

func (l *protectedLedger) finish(steps ...string) {
	for _, step := range steps {
		e, err := l.SubmitProtectedCharge("run", step)
		l.note(step, e, err)
	}
}

func (l *protectedLedger) prepare(step string) {
	e, err := l.UserClient("producer").Prepare(l.Context(), testnode.NewProtectedCharge("run", step))
	l.note(step, e, err)
}

func (l *protectedLedger) shred(step string) {
	testnode.Must(l, site.DiscardResult(l.UserClient("operator").Shred(l.Context(), wire.EffectReasonRequest{EffectID: l.effects[step]})))
}

func (l *protectedLedger) delete(steps ...string) {
	for _, step := range steps {
		m, err := l.stream().GetLastMsgForSubject(l.Context(), l.subjects[step])
		testnode.Must(l, err)
		testnode.Must(l, l.stream().DeleteMsg(l.Context(), m.Sequence))
	}
}

func (l *protectedLedger) recreateStream() {
	config := l.stream().CachedInfo().Config
	testnode.Must(l, l.js.DeleteStream(l.Context(), wire.PayloadStream))
	testnode.Must(l, site.DiscardResult(l.js.CreateStream(l.Context(), config)))
}

func (l *protectedLedger) wantBackedUp(steps ...string) {
	l.Helper()
	var got []string
	testnode.Must(l, l.store.Payloads(l.Context(), func(m archive.Message) error {
		for step, subject := range l.subjects {
			if subject == m.Subject {
				got = append(got, step)
			}
		}
		return nil
	}))
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(steps))) {
		l.Fatalf("the backup has the payloads of %v, want %v", got, steps)
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	testnode.Must(t, err)
	return text
}

func TestDirectoryDropsOnlyUnneededPayloadsAndOnlyDaily(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, backupstore.PayloadsFile)
	l := startProtectedLedger(t, dir)
	l.finish("expired", "overdue")
	l.skip(payloadKeep + time.Minute)
	l.finish("lost", "shredded", "live")
	l.prepare("unfinished")
	l.BackUp()
	before := slices.Collect(bytes.Lines(readFile(t, file)))
	l.Stop()
	l.delete("expired", "lost", "unfinished")
	l.Start()
	l.shred("shredded")
	l.BackUp()
	l.wantBackedUp("overdue", "lost", "live", "unfinished")
	if got, want := readFile(t, file), slices.Concat(before[1], before[2], before[4], before[5]); !bytes.Equal(got, want) {
		t.Errorf("the file is\n%s\nwant the lines as they were:\n%s", got, want)
	}

	l.finish("later")
	l.skip(payloadKeep + time.Minute)
	l.Stop()
	l.delete("live")
	l.Start()
	l.BackUp()
	l.wantBackedUp("overdue", "lost", "live", "unfinished", "later")
	yesterday := time.Now().Add(-25 * time.Hour)
	testnode.Must(t, os.Chtimes(filepath.Join(dir, ".pruned"), yesterday, yesterday))
	l.Restart()
	l.BackUp()
	l.wantBackedUp("overdue", "unfinished", "later")
}

func TestRecreatedStreamLeavesNeededPayloadsInTheBackup(t *testing.T) {
	t.Parallel()
	for kind, location := range map[string]string{"directory": t.TempDir(), "objects": s3test.New(t).URL} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			l := startProtectedLedger(t, location)
			l.finish("expired")
			l.skip(payloadKeep + time.Minute)
			l.finish("finished")
			l.prepare("unfinished")
			l.BackUp()
			l.recreateStream()
			l.finish("a", "b", "c", "d") // these reuse the sequence numbers
			l.BackUp()
			l.Restart()
			l.BackUp()
			l.wantBackedUp("finished", "unfinished", "a", "b", "c", "d")
		})
	}
}

// The next update removes a shredded payload, even if it is another writer's first.
func TestShreddedPayloadLeavesObjectsAfterARestart(t *testing.T) {
	t.Parallel()
	b := s3test.New(t)
	l := startProtectedLedger(t, b.URL)
	l.finish("first", "shredded", "lost", "last")
	l.BackUp()
	l.shred("shredded")
	b.Inject(func(string, string) s3test.Fault { return s3test.Denied })
	l.Stop()
	b.Inject(nil)
	l.delete("lost")
	l.Start()
	l.BackUp()
	l.wantBackedUp("first", "lost", "last")
}

func TestBackupWithoutNewPayloadsHasTheLogAndFails(t *testing.T) {
	t.Parallel()
	dir, b := t.TempDir(), s3test.New(t)
	file := filepath.Join(dir, backupstore.PayloadsFile)
	for location, block := range map[string]func() (unblock func()){
		dir: func() func() {
			testnode.Must(t, errors.Join(os.Rename(file, file+".away"), os.Mkdir(file, 0o700)))
			return func() { testnode.Must(t, errors.Join(os.Remove(file), os.Rename(file+".away", file))) }
		},
		b.URL: func() func() {
			b.Inject(func(method, name string) s3test.Fault {
				if method == http.MethodPut && strings.HasPrefix(name, "payloads/") {
					return s3test.Denied
				}
				return s3test.None
			})
			return func() { b.Inject(nil) }
		},
	} {
		l := startProtectedLedger(t, location)
		l.finish("first")
		l.BackUp()
		unblock := block()
		l.finish("second")
		before, _ := l.store.End(t.Context())
		err := embedded.HooksOf(l.Node).BackUp(t.Context())
		if end, _ := l.store.End(t.Context()); end.Seq <= before.Seq || !errors.Is(err, backupstore.ErrPayloadsBehind) {
			t.Errorf("%s ends at entry %d after the error %v, want more than %d and %v", location, end.Seq, err, before.Seq, backupstore.ErrPayloadsBehind)
		}
		unblock()
		l.BackUp()
		l.wantBackedUp("first", "second")
	}
}

// Updates continue while the file of payloads is rewritten, and an interrupted rewrite changes nothing.
func TestRewriteOfPayloadsIsAtomicAndHoldsNoLock(t *testing.T) {
	t.Parallel()
	n, dir, sealed := newStoppedLedger(t), t.TempDir(), 0
	file := filepath.Join(dir, backupstore.PayloadsFile)
	seal := func() {
		sealed++
		testnode.Must(t, site.DiscardResult(n.js.Publish(t.Context(), fmt.Sprintf("%smain.p%d", wire.PayloadPrefix, sealed), []byte("sealed"))))
	}
	for range 4 {
		seal()
	}
	testnode.Must(t, n.newBackup(dir).write(t.Context()))
	text := readFile(t, file)
	clear(text[len(text)/3:][:10])
	testnode.Must(t, os.WriteFile(file, text, 0o600))

	err := safeguard.NewUnguardedWriter(dir, n.log, n.js, n.state, func(func() error) error { return io.ErrClosedPipe })(t.Context())
	if left, _ := filepath.Glob(file + ".*"); !errors.Is(err, io.ErrClosedPipe) || !bytes.Equal(readFile(t, file), text) || left != nil {
		t.Fatalf("an interrupted rewrite returned %v and left %v, want %v, no other file and no change", err, left, io.ErrClosedPipe)
	}
	testnode.Must(t, safeguard.NewUnguardedWriter(dir, n.log, n.js, n.state, func(update func() error) error { seal(); return update() })(t.Context()))
	fresh := t.TempDir()
	testnode.Must(t, n.newBackup(fresh).write(t.Context()))
	if got, want := readFile(t, file), readFile(t, filepath.Join(fresh, backupstore.PayloadsFile)); !bytes.Equal(got, want) || sealed != 5 {
		t.Errorf("the file is\n%s\nwant five payloads:\n%s", got, want)
	}
}

// watchedStreams calls a function before each lookup of the payload stream.
type watchedStreams struct {
	jetstream.JetStream
	beforePayloads func()
}

func (js watchedStreams) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	if name == wire.PayloadStream {
		js.beforePayloads()
	}
	return js.JetStream.Stream(ctx, name)
}

// A node that is killed during an update must leave no entry without its payload.
func TestDirectoryGetsPayloadsBeforeTheLog(t *testing.T) {
	t.Parallel()
	n, dir := newStoppedLedger(t), t.TempDir()
	log := filepath.Join(dir, backupstore.LogFile)
	var logSizes []int
	n.js = watchedStreams{n.js, func() {
		text, _ := os.ReadFile(log) // it may not exist yet
		logSizes = append(logSizes, len(text))
	}}
	testnode.Must(t, n.newBackup(dir).write(t.Context()))
	if len(logSizes) == 0 || logSizes[0] != 0 || len(readFile(t, log)) == 0 {
		t.Errorf("the sizes of the log at each read of the payloads = %v, want 0 at first, and entries at the end", logSizes)
	}
}
