package worldsim

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A site holds everything that survives a restart of the node.
type site struct {
	log          *observedLog
	*host        // the leader's
	spare        *host
	incarnations int
	isCutOff     atomic.Bool // the service refuses connections
	secrets      sync.Map    // values by name
	payloads     sync.Map    // protected payloads by reference
	firstEffects sync.Map    // the first effect of each idempotency key, as the projection indexes it
}

// A host is a machine that can run the node.
type host struct {
	name     string
	disk     *vfs.MemFS // holds the spool
	isBroken bool       // it has failed as the leader, and has not started since
}

func newSite() *site {
	s := &site{log: &observedLog{Memory: eventlog.NewMemory(rehearsal.LedgerID, epoch)},
		host: &host{name: rehearsal.Node, disk: vfs.NewMem()}, spare: &host{name: "spare", disk: vfs.NewMem()}}
	s.secrets.Store(apiSecret, "first API key")
	s.secrets.Store(webhookSecret, webhookKey)
	return s
}

// An observedLog also keeps the entries in decoded form, because reading them back is slow.
type observedLog struct {
	*eventlog.Memory
	mu      sync.Mutex
	entries []events.Stored
}

func (l *observedLog) Append(ctx context.Context, e events.Stored) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.Memory.Append(ctx, e)
	if err == nil {
		l.entries = append(l.entries, e)
	}
	return err
}

// cut removes the entries after the first n.
func (l *observedLog) cut(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Truncate(uint64(n))
	l.entries = slices.Clone(l.entries[:n])
}

func (l *observedLog) since(n int) []events.Stored {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[n:]
}

func (s *site) secret(name string) (string, bool) {
	value, _ := s.secrets.Load(name)
	text, ok := value.(string)
	return text, ok
}

// Seal computes the digests of a protected payload on the first call, and stores it on the second.
func (s *site) Seal(_ context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error) {
	next, r := c.Sealing, &c.Request
	if next.PayloadSHA256 == "" {
		next.PayloadSHA256 = events.DigestOf([]any{r.RunID, r.CausalID, r.Payload})
		next.RequestSHA256 = r.DigestWith(next.PayloadSHA256)
		return next, nil
	}
	s.payloads.Store(wire.PayloadSubject(c.Tenant, next.PayloadSHA256), r.Payload)
	next.Stored = true
	return next, nil
}

func (s *site) Shred(_ context.Context, e *aggregate.Effect, _ events.Actor, _ string) (bool, error) {
	_, found := s.payloads.LoadAndDelete(e.Prepared.PayloadRef)
	return found, nil
}

func (s *site) Open(_ context.Context, e *aggregate.Effect) (operation.Payload, error) {
	if e.Prepared.PayloadRef == "" {
		return e.PlainPayload()
	}
	raw, ok := s.payloads.Load(e.Prepared.PayloadRef)
	if !ok {
		return operation.Payload{}, sealed.ErrGone
	}
	return operation.ParsePayload(raw.(events.Raw))
}

func (s *site) IsGone(ctx context.Context, e *aggregate.Effect) bool {
	_, err := s.Open(ctx, e)
	return errors.Is(err, sealed.ErrGone)
}

func (*site) ReferenceConcealer(_ context.Context, s *aggregate.State, e *aggregate.Effect) (func(string) string, error) {
	return s.ReferenceConcealer(e, func(reference string) []string { return []string{string(events.DigestOf(reference))} }), nil
}

func (*site) ResultSealer(context.Context, *aggregate.Effect) (func(events.Raw) string, error) {
	return func(events.Raw) string { panic("the simulated contracts have no result") }, nil
}
