package recoverytest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/wire"
)

// A recovery denies the requests of a queue that is older than the log. No leader may have read them.
func TestCorrectionThatARecoveryDeniesStillStopsItsRequest(t *testing.T) {
	t.Parallel()
	s, backup, oldStore := newCorrectionSite(t), t.TempDir(), t.TempDir()
	store := s.server.Options.StoreDir
	replace := func(from, to string) {
		s.server.Stop()
		testnode.Must(t, os.RemoveAll(to))
		copyDir(t, from, to)
		s.server.Start()
		s.js = s.server.Connect()
	}
	s.WriteFile("effectd.yaml", "replicas: 1\nbackup: "+backup+"\n")
	s.start()
	wrong := s.submit("producer", "wrong", 500)
	s.submit("producer", "right", 20)
	s.Stop()
	s.queueCorrection(wrong, 5)
	replace(store, oldStore)

	s.setSources(wire.RequestStream, &jetstream.StreamSource{Name: "ORDERS"})
	s.Start()
	s.OpenTask("later", 1000)
	s.BackUp()
	s.Stop()

	replace(oldStore, store)
	testnode.Must(t, os.RemoveAll(filepath.Join(backup, "requests.jsonl")))
	r, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: s.Opts}, backup)
	if err != nil || r.DeniedRequests != 1 {
		t.Fatalf("recover = %+v, %v, want the correction denied", r, err)
	}
	s.provideSecret()
	s.Start()
	s.awaitCharged(20) // it waited behind the wrong amount
}
