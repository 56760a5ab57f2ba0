package bench

import (
	"cmp"
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/events"
)

// openLedger opens lp in dir. The caller must close it.
func openLedger(t testing.TB, dir string, lp *ledgerPipeline) *ledgerPipeline {
	t.Helper()
	lp.data = filepath.Join(dir, "data")
	if err := lp.open(t.Context()); err != nil {
		_ = lp.close(t.Context())
		t.Fatal(err)
	}
	return lp
}

// withStub makes a node in this process send to a [stubAdapter], which keeps HTTP out of a profile.
func withStub(lp *ledgerPipeline) *ledgerPipeline {
	lp.contract = cmp.Or(lp.contract, contract)
	lp.inProcess.Private.Adapters = map[string]dispatcher.Adapter{operation.KindHTTP: &stubAdapter{sends: &lp.service.sends}}
	return lp
}

// stubAdapter is an adapter that simulates a service with zero latency. It uses the contract to
// render the request and classify a canned response, but never opens a connection.
type stubAdapter struct{ sends *atomic.Int64 }

// Render builds the HTTP request as the real adapter would, and returns a [dispatcher.Shot] that
// simulates sending it.
func (s *stubAdapter) Render(send dispatcher.Send) (dispatcher.Shot, error) {
	in := operation.Input{Payload: send.Payload, Precondition: send.Binding.Precondition, Resource: send.Binding.Resource,
		EffectID: send.EffectID, IdempotencyKey: send.IdempotencyKey, Secret: send.Secret}
	if _, err := send.Contract.HTTPSend(in); err != nil {
		return nil, err
	}
	return stubSend{stubAdapter: s, contract: send.Contract, in: in}, nil
}

type stubSend struct {
	*stubAdapter
	contract *operation.Contract
	in       operation.Input
}

// Fire counts the send and classifies the canned response.
func (s stubSend) Fire(context.Context, time.Time) aggregate.Result {
	s.sends.Add(1)
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(time.Now()), Status: cannedResponse.Status, SHA256: events.DigestBytes(cannedResponse.Body)}
	verdict, matched := s.contract.Classify(cannedResponse, s.in)
	return dispatcher.Judge(verdict, matched, evidence, events.ReasonClassified)
}
