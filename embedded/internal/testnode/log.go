package testnode

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// AttachLog attaches to the running node's log as the auditor.
func (r *Fixture) AttachLog() *eventlog.Stream {
	r.Helper()
	js, err := jetstream.New(r.UserClient("auditor").Conn())
	Must(r, err)
	log, err := eventlog.Attach(r.Context(), js, eventlog.Config{LedgerID: r.OpenHome().LedgerID()})
	Must(r, err)
	return log
}

func (r *Fixture) LastSeq() uint64 {
	r.Helper()
	last, err := r.AttachLog().Last(r.Context())
	Must(r, err)
	return last
}

// WithStore starts a temporary NATS server on the node's store and calls f with a JetStream client
// for that server. The node must be stopped.
func (r *Fixture) WithStore(f func(js jetstream.JetStream)) {
	r.Helper()
	server, err := natsserver.Start(r.Context(), natsserver.Options{StoreDir: r.OpenHome().NATSDir(), Logger: NewLogger()})
	Must(r, err)
	defer func() { _ = server.Shutdown(context.Background()) }()
	conn, err := server.Conn(r.Context(), natsserver.Ledger)
	Must(r, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	Must(r, err)
	f(js)
}

// ReadStoredLog reads the whole log of a stopped node.
func (r *Fixture) ReadStoredLog() (entries []events.Stored) {
	r.Helper()
	r.WithStore(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(r.Context(), js, eventlog.Config{LedgerID: r.OpenHome().LedgerID()})
		Must(r, err)
		entries = ReadAll(r, log)
	})
	return entries
}

func ReadAll(t testing.TB, log eventlog.Log) []events.Stored {
	t.Helper()
	last, err := log.Last(t.Context())
	Must(t, err)
	entries, err := ReadLogPrefix(t.Context(), log, last)
	Must(t, err)
	return entries
}

// ReadLogPrefix reads the log from the beginning, up to and including the entry with sequence
// number `last`.
func ReadLogPrefix(ctx context.Context, log eventlog.Log, last uint64) (entries []events.Stored, err error) {
	for uint64(len(entries)) < last && err == nil {
		var more []events.Stored
		more, err = log.Read(ctx, uint64(len(entries))+1, int(last)-len(entries))
		entries = append(entries, more...)
	}
	return entries, err
}

// CheckProjection brings the projection of a stopped node up to date, and checks that it has the
// same digest as a new projection built from the log.
func CheckProjection(t testing.TB, r *Fixture) {
	t.Helper()
	entries := r.ReadStoredLog()
	fresh := mustOpenProjection(t, t.TempDir())
	Must(t, fresh.ApplyMany(t.Context(), entries))
	kept := mustOpenProjection(t, r.OpenHome().ProjectionDir())
	seq := kept.State().Seq()
	if seq == 0 || seq > uint64(len(entries)) {
		t.Fatalf("the projection ends at %d, the log at %d", seq, len(entries))
	}
	Must(t, kept.ApplyMany(t.Context(), entries[seq:]))
	// The state reads its evicted records from the store, so that must still be open.
	if got, want := kept.State().Digest(), FoldAndCheck(t, entries).Digest(); got != want {
		t.Fatalf("digest of the state %s, a fresh fold has %s", got, want)
	}
	if got, want := digestAndClose(t, kept), digestAndClose(t, fresh); got != want {
		t.Fatalf("digest %s, a fresh fold has %s", got, want)
	}
}

func mustOpenProjection(t testing.TB, dir string) *projector.Projection {
	t.Helper()
	p, err := projector.Open(dir, projector.Options{})
	Must(t, err)
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func digestAndClose(t testing.TB, p *projector.Projection) events.Digest {
	t.Helper()
	d, err := p.Digest()
	if err == nil {
		err = p.Close()
	}
	Must(t, err)
	return d
}

// FoldAndCheck applies the entries to an empty state and returns the result. It fails the test if
// the hash chain is broken or the budgets are inconsistent.
func FoldAndCheck(t testing.TB, entries []events.Stored) *aggregate.State {
	t.Helper()
	s := aggregate.New()
	for i := range entries {
		Must(t, aggregate.Follows(s, &entries[i]))
		s.Apply(&entries[i])
	}
	if faults := s.Check(); len(faults) > 0 {
		t.Fatal(errors.Join(faults...))
	}
	return s
}

// CountEvents returns the number of events of type typ that belong to the given effect. If id is
// empty, it counts the events of all effects.
func CountEvents(entries []events.Stored, typ events.Type, id events.EffectID) (n int) {
	for _, entry := range entries {
		for i := range entry.Events {
			if ev := &entry.Events[i]; ev.Type == typ && (id == "" || ev.EffectID == id) {
				n++
			}
		}
	}
	return n
}

func NewEntryIterator(all []events.Stored) func(context.Context, func(events.Stored) error) error {
	return func(_ context.Context, use func(events.Stored) error) error {
		for _, e := range all {
			if err := use(e); err != nil {
				return err
			}
		}
		return nil
	}
}
