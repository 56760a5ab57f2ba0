package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newUninitializedFixture returns a partly initialized ledger and a running server for it.
func newUninitializedFixture(t *testing.T) (*testnode.Fixture, *testnode.ExternalServer) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: dir, NATSURL: "nats://127.0.0.1:1", Logger: testnode.NewLogger()})
	if !errors.Is(err, site.ErrServer) {
		t.Fatal(err)
	}
	h, err := home.OpenBegun(dir)
	if err != nil {
		t.Fatal(err)
	}
	x := testnode.NewExternalServer(t, h, t.TempDir())
	r := &testnode.Fixture{TB: t, Dir: dir, Opts: embedded.Options{Data: dir, NATSURL: x.Server.ClientURL(), NKeyFile: x.KeyFile, FailoverTimeout: testnode.LongFailoverTimeout, Logger: testnode.NewLogger()}}
	t.Cleanup(r.Stop)
	return r, x
}

func initOnServer(r *testnode.Fixture) (embedded.InitResult, error) {
	return embedded.Init(r.Context(), embedded.InitOptions{Data: r.Dir, NATSURL: r.Opts.NATSURL, Logger: testnode.NewLogger()})
}

// If Init is interrupted at any point while it is using an external server, the next call resumes
// with the same ledger, stream, keys and entries.
func TestInterruptedInitResumesOnExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, cut := range map[string]func(*testnode.Fixture, *testnode.ExternalServer, events.LedgerID){
		"nothing": func(*testnode.Fixture, *testnode.ExternalServer, events.LedgerID) {},
		"after creating the stream": func(_ *testnode.Fixture, x *testnode.ExternalServer, id events.LedgerID) {
			if _, err := eventlog.Create(x.Context(), x.Connect(), eventlog.Config{LedgerID: id, Replicas: 1}); err != nil {
				x.Fatal(err)
			}
		},
		"before the last step": func(r *testnode.Fixture, _ *testnode.ExternalServer, _ events.LedgerID) {
			if _, err := initOnServer(r); err != nil {
				r.Fatal(err)
			}
			if err := os.Rename(filepath.Join(r.Dir, "ledger.json"), filepath.Join(r.Dir, "init-unfinished")); err != nil {
				r.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			r, x := newUninitializedFixture(t)
			if _, err := initOnServer(r); !errors.Is(err, offline.ErrReplicas) {
				t.Fatalf("three copies on one server: %v", err)
			}
			r.WriteFile("effectd.yaml", "replicas: 1\n")
			h, err := home.OpenBegun(r.Dir)
			if err != nil {
				t.Fatal(err)
			}
			cut(r, x, h.LedgerID())
			made, err := initOnServer(r)
			if err != nil || made.LedgerID != string(h.LedgerID()) || made.NKeyFile != x.KeyFile {
				t.Fatalf("%+v %v, began as %s", made, err, h.LedgerID())
			}
			if _, err := initOnServer(r); !errors.Is(err, home.ErrExists) {
				t.Fatal(err)
			}
			r.WriteFile("operations/charge.yml", strings.ReplaceAll(testnode.ChargeContract, "URL", s.URL))
			r.Start()
			r.OpenTask("shop", 100)
			testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded)
			s.CheckSends(t, 1)
			r.Stop()
			testnode.FoldAndCheck(t, testnode.ReadAll(t, x.AttachLog(h.LedgerID())))
			r.Opts.NATSURL = ""
			if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), "external NATS server") {
				t.Fatalf("without its server: %v", err)
			}
		})
	}
}

// Init never modifies another ledger's stream.
func TestInitRefusesAnotherLedgersStream(t *testing.T) {
	t.Parallel()
	r, x := newUninitializedFixture(t)
	r.WriteFile("effectd.yaml", "replicas: 1\n")
	made, err := initOnServer(r)
	if err != nil {
		t.Fatal(err)
	}
	log := x.AttachLog(events.LedgerID(made.LedgerID))
	before, err := log.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	other := embedded.InitOptions{Data: filepath.Join(t.TempDir(), "other"), NATSURL: r.Opts.NATSURL, NKeyFile: x.KeyFile, Logger: testnode.NewLogger()}
	for range 2 {
		if _, err := embedded.Init(t.Context(), other); !errors.Is(err, eventlog.ErrExists) {
			t.Fatal(err)
		}
	}
	if after, err := log.Status(t.Context()); err != nil || after != before {
		t.Errorf("was %+v, is %+v, %v", before, after, err)
	}
	r.Start()
	if ready := r.Node.Ready(); !ready.Trusted {
		t.Errorf("%+v", ready)
	}
}

// Init refuses a server without authentication, because such a server would not enforce
// permissions.
func TestInitRefusesUnauthenticatedServer(t *testing.T) {
	t.Parallel()
	srv := testkit.StartNATS(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: filepath.Join(t.TempDir(), "data"), NATSURL: srv.ClientURL(), Logger: testnode.NewLogger()})
	if !errors.Is(err, site.ErrServer) {
		t.Fatal(err)
	}
	if _, err := srv.ConnectJetStream().Stream(t.Context(), wire.LogStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("the stream: %v", err)
	}
}
