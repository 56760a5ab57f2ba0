package testnode

import (
	"context"
	"crypto/rand"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
)

// An ExternalServer is a standalone NATS server that uses the configuration that effectd generates.
type ExternalServer struct {
	testing.TB
	Options *server.Options
	Server  *testkit.NATS
	KeyFile string
}

// SwitchToExternalServer starts an external NATS server on the node's existing JetStream store and
// configures the node to use that server. The node must be stopped.
func (r *Fixture) SwitchToExternalServer(edits ...func(string) string) *ExternalServer {
	r.Helper()
	x := NewExternalServer(r, r.OpenHome(), r.OpenHome().NATSDir(), edits...)
	r.WriteFile("effectd.yaml", "replicas: 1\n")
	r.Opts.NATSURL, r.Opts.NKeyFile, r.Opts.FailoverTimeout = x.Server.ClientURL(), x.KeyFile, LongFailoverTimeout
	return x
}

// NewExternalServer starts a NATS server that accepts the keys of the ledger in h. The server runs
// until the test ends.
func NewExternalServer(t testing.TB, h *home.Home, store string, edits ...func(string) string) *ExternalServer {
	t.Helper()
	x := &ExternalServer{TB: t, Options: &server.Options{}}
	var err error
	if x.KeyFile, err = h.LedgerKeyFile(); err != nil {
		t.Fatal(err)
	}
	text, err := h.ServerConfig(x.KeyFile, store)
	Must(t, err)
	for _, edit := range edits {
		text = edit(text)
	}
	Must(t, x.Options.ProcessConfigString(text))
	x.Options.Port = porttest.Free(t)
	x.Options.AuthTimeout, x.Options.DisableShortFirstPing = WaitTimeout.Seconds(), true
	x.Server = testkit.StartNATS(t, x.Options)
	return x
}

// Start restarts the server on the same port.
func (es *ExternalServer) Start() { es.Server.Restart() }

func (es *ExternalServer) Stop() { es.Server.Stop() }

// Connect connects to JetStream as the ledger's user.
func (es *ExternalServer) Connect() jetstream.JetStream {
	es.Helper()
	return dialAsLedger(es, es.Server.ClientURL(), es.KeyFile)
}

func dialAsLedger(t testing.TB, url, keyFile string) jetstream.JetStream {
	t.Helper()
	keys, err := home.LoadServiceKeys(keyFile)
	Must(t, err)
	conn, err := natsserver.Dial(t.Context(), url, natsserver.Ledger, keys[natsserver.Ledger], NewLogger())
	Must(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	Must(t, err)
	return js
}

// AttachLog opens a new connection to the server and attaches to the event log of the given ledger.
func (es *ExternalServer) AttachLog(id events.LedgerID) *eventlog.Stream {
	es.Helper()
	log, err := eventlog.Attach(es.Context(), es.Connect(), eventlog.Config{LedgerID: id})
	Must(es, err)
	return log
}

// A SharedWriter is one of several writers that append to the same log. Each of them has its own
// dispatcher.
type SharedWriter struct {
	*ledger.Ledger
	Log  *eventlog.Stream
	Self events.Dispatcher
}

// NewWriter starts a writer on the log.
func (es *ExternalServer) NewWriter(id events.LedgerID, name string) *SharedWriter {
	es.Helper()
	p := &SharedWriter{Log: es.AttachLog(id), Self: events.Dispatcher{Node: name, Incarnation: NewIncarnation()}}
	p.Ledger = StartWriter(es, ledger.Config{Read: site.Now, Shared: true}, p.Log)
	return p
}

// StartDispatcher runs a dispatcher until the test ends.
func (sw *SharedWriter) StartDispatcher(t testing.TB, name string) {
	t.Helper()
	sp, err := spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20)
	Must(t, err)
	d := dispatcher.New(dispatcher.Config{Self: sw.Self, Now: time.Now, Entropy: rand.Reader, Logger: NewLogger(),
		Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, sw.Ledger, NoopAnchor{}, sp)
	deliveries := sw.Log.Follow(name, 1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx, deliveries) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		deliveries.Stop()
	})
}

// NoopAnchor is an anchor that records nothing.
type NoopAnchor struct{}

func (NoopAnchor) Mark(context.Context, uint64, events.Digest) error { return nil }
