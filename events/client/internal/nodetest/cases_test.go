package nodetest

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/client/internal/casetest"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// TestConformanceCasesOnNATS runs the shared client conformance cases against a real NATS server.
func TestConformanceCasesOnNATS(t *testing.T) {
	tiertest.System(t)
	for _, c := range casetest.Load(t, filepath.Join(clientDir, "testdata/cases/cases.json")) {
		t.Run(c.Name, func(t *testing.T) {
			if c.WithinMS <= 1000 {
				// This case is timing-sensitive: a 250 ms stall would change its result.
				tiertest.Soak(t)
			}
			t.Parallel()
			s := casetest.NewLedger(t, c)
			s.Run(connectToScript(t, c, s))
		})
	}
}

// connectToScript starts a NATS server and returns a client that is connected to it. The script s
// replies to the client's requests in place of a real ledger.
func connectToScript(t *testing.T, c casetest.Case, s *casetest.Ledger) *client.Client {
	srv := testkit.StartNATS(t, &server.Options{})
	ledger := srv.Connect()
	program, err := client.Open(t.Context(), client.Config{URL: srv.ClientURL(), User: "agent"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(program.Close)
	listen := func() {
		_, err := ledger.Subscribe("effects.api.main.agent.effect.submit", func(m *nats.Msg) {
			for _, reply := range s.HandleRequest(m) {
				_ = m.RespondMsg(reply)
			}
		})
		if err == nil {
			err = ledger.Flush()
		}
		if err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	}
	if c.NobodyForMS == 0 {
		listen()
	} else {
		late := time.AfterFunc(time.Duration(c.NobodyForMS)*time.Millisecond, listen)
		t.Cleanup(func() { late.Stop() })
	}
	return program
}
