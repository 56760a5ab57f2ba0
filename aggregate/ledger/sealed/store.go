package sealed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// ErrAway: the stream does not answer. It proves nothing about a payload.
var ErrAway = errors.New("the protected payloads cannot be read now")

const apiWait = 5 * time.Second

// Store is the protected payloads of a ledger. It is safe for concurrent use.
type Store struct {
	js     jetstream.JetStream
	config Config
	load   func() (*Key, error)
	log    *slog.Logger

	mu sync.Mutex
	at *attached // nil until stream and key were found fit

	strays    strays
	responses *Responses
}

type attached struct {
	js     jetstream.JetStream
	stream jetstream.Stream
	key    *Key
}

// New returns the store of a ledger. Stream and key are looked for when they are
// needed, until they are there.
func New(js jetstream.JetStream, c Config, load func() (*Key, error), log *slog.Logger) *Store {
	s := &Store{js: js, config: c, load: load, log: log}
	s.responses = &Responses{store: s}
	return s
}

// Responses returns the kept responses, which are sealed with the same key as the payloads.
func (s *Store) Responses() *Responses { return s.responses }

// attach finds stream and key. [ErrAway] proves nothing; any other error says why no
// protected payload is served.
func (s *Store) attach(ctx context.Context) (*attached, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at != nil {
		return s.at, nil
	}
	stream, err := beside.Open(ctx, s.js, s.config.Stream(""), s.log)
	if errors.Is(err, beside.ErrAway) {
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	if err != nil {
		return nil, err
	}
	key, err := s.load()
	if err != nil {
		return nil, err
	}
	if by := stream.CachedInfo().Config.Metadata[sealedBy]; by != "" && !key.has(by) {
		return nil, errors.New("the key is not the one that the payloads of this ledger are sealed with")
	} else if by != "" && by != key.public { // other nodes learn by it that they lack the new one
		config := stream.CachedInfo().Config
		config.Metadata = maps.Clone(config.Metadata)
		config.Metadata[sealedBy] = key.public
		if _, err := s.js.UpdateStream(ctx, config); err != nil {
			return nil, fmt.Errorf("%w: the stream does not take the new key: %w", ErrAway, err)
		}
	}
	s.at = &attached{s.js, stream, key}
	return s.at, nil
}

// Renew has stream and key be looked for again: the key may be another one.
func (s *Store) Renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = nil
}

// Off says why protected payloads are neither taken nor opened; empty if they are.
func (s *Store) Off(ctx context.Context) string {
	if _, err := s.attach(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// Seal takes a request one step further, as [aggregate.Sealing] says: it makes the
// digests, or stores the payload.
func (s *Store) Seal(ctx context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error) {
	next, r := c.Sealing, &c.Request
	at, err := s.attach(ctx)
	switch {
	case errors.Is(err, ErrAway):
		return next, wire.NewError(wire.LedgerUnavailable, "the payload cannot be stored now; nothing was prepared")
	case err != nil:
		return next, wire.FieldError(wire.Unsupported, "operation", "protected payloads are not served: "+err.Error())
	}
	if next.PayloadSHA256 == "" {
		next.PayloadSHA256 = at.key.digest(c.Caller, *r.RunID, *r.CausalID, r.Payload)
		next.RequestSHA256 = r.DigestWith(next.PayloadSHA256)
		for k := at.key.former; k != nil; k = k.former {
			digest := k.digest(c.Caller, *r.RunID, *r.CausalID, r.Payload)
			next.Former, next.FormerPayloads = append(next.Former, r.DigestWith(digest)), append(next.FormerPayloads, digest)
		}
		return next, nil
	}
	refusal := s.put(ctx, at, wire.PayloadSubject(c.Tenant, next.PayloadSHA256), r.Payload)
	next.Stored = refusal == nil
	return next, refusal
}

// put stores a payload, and returns when it is durable (S1).
func (s *Store) put(ctx context.Context, at *attached, subject string, payload events.Raw) *wire.Error {
	body, err := at.key.seal(payload)
	if err != nil {
		return wire.NewError(wire.LedgerUnavailable, "the payload cannot be sealed")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*apiWait)
	defer cancel()
	for range 2 {
		if _, err = s.js.Publish(ctx, subject, body); err == nil {
			return nil
		}
		// An acknowledgement may be lost, and what is there is not taken again (S2).
		s.strays.wanted(subject)
		if _, e := at.read(ctx, subject); e == nil {
			return nil
		} else if !errors.Is(e, errGone) {
			break
		}
	}
	if full(err) {
		return wire.NewError(wire.CapacityExhausted, "the protected payloads have their maximum size")
	}
	return wire.NewError(wire.LedgerUnavailable, "the payload could not be stored; nothing was prepared")
}

// Error codes of the server for want of room.
const (
	codeAccountLimit = 10002
	codeInsufficient = 10023
	codeMemory       = 10028
	codeStorage      = 10047
	codeStoreFailed  = 10077
)

func full(err error) bool {
	var refused *jetstream.APIError
	if !errors.As(err, &refused) {
		return false
	}
	switch refused.ErrorCode {
	case codeAccountLimit, codeInsufficient, codeMemory, codeStorage:
		return true
	case codeStoreFailed:
		return refused.Description == "maximum bytes exceeded"
	}
	return false
}

// Open returns the payload of an effect, from the log or from the stream. After [ErrAway] the
// caller may retry. Any other error explains why the effect can never be sent.
func (s *Store) Open(ctx context.Context, e *aggregate.Effect) (operation.Payload, error) {
	if e.Prepared.PayloadRef == "" {
		return e.PlainPayload()
	}
	p, err := s.unseal(ctx, e)
	if err != nil {
		return operation.Payload{}, err
	}
	payload, err := operation.ParsePayload(p.plaintext)
	if err != nil {
		return payload, errors.New("the protected payload does not parse")
	}
	return payload, nil
}

// unsealed is a stored payload that matches the binding of its effect.
type unsealed struct {
	plaintext  events.Raw
	ciphertext []byte
	key        *Key // the key that computed the digest in the binding
}

// unseal reads and decrypts the protected payload of an effect.
func (s *Store) unseal(ctx context.Context, e *aggregate.Effect) (unsealed, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiWait+beside.Looks*beside.Interval)
	defer cancel()
	at, err := s.attach(ctx)
	if err != nil {
		return unsealed{}, fmt.Errorf("the protected payload cannot be opened: %w", err)
	}
	stored, err := at.find(ctx, e.Prepared.PayloadRef, at.stream.CachedInfo().Config.Replicas)
	if err != nil {
		return unsealed{}, err
	}
	return s.decrypt(ctx, at, e, stored.Data)
}

// decrypt opens a stored payload, and verifies it against the binding of e (S3).
func (s *Store) decrypt(ctx context.Context, at *attached, e *aggregate.Effect, ciphertext []byte) (unsealed, error) {
	raw, key, err := s.openWithCurrentKeys(ctx, at, ciphertext)
	if errors.Is(err, ErrAway) {
		return unsealed{}, err
	}
	if err != nil {
		return unsealed{}, errors.New("the protected payload was altered: it does not open")
	}
	c := &e.Prepared.Context
	for key != nil && key.digest(aggregate.Caller{Tenant: e.Tenant}, c.RunID, e.FirstCausalID(), raw) != e.Prepared.Binding.PayloadSHA256 {
		key = key.former
	}
	if key == nil {
		return unsealed{}, errors.New("the protected payload was altered: it has another digest than the binding")
	}
	return unsealed{plaintext: raw, ciphertext: ciphertext, key: key}, nil
}

// openWithCurrentKeys decrypts a message and returns the keys that it used. If the loaded keys
// fail, it reloads them once, because another node may have sealed the message with a newer key.
func (s *Store) openWithCurrentKeys(ctx context.Context, at *attached, ciphertext []byte) (events.Raw, *Key, error) {
	if raw, err := at.key.open(ciphertext); err == nil {
		return raw, at.key, nil
	}
	s.Renew()
	at, err := s.attach(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	raw, err := at.key.open(ciphertext)
	return raw, at.key, err
}

// read gets what is stored under a reference, as the leader of the stream says.
func (a *attached) read(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	return a.find(ctx, subject, 1)
}

// find is read for what was stored: that it is gone is proven.
func (a *attached) find(ctx context.Context, subject string, replicas int) (*jetstream.RawStreamMsg, error) {
	m, err := beside.Find(ctx, a.js, wire.PayloadStream, replicas, beside.Request{LastFor: subject})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, errGone
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	return m, nil
}

var errGone = errors.New("the protected payload is gone: it was shredded or lost")

// Usage is how the stream stands, and why no payloads are served.
func (s *Store) Usage(ctx context.Context) wire.Payloads {
	ctx, cancel := context.WithTimeout(ctx, apiWait)
	defer cancel()
	u := wire.Payloads{Reason: s.Off(ctx)}
	if stream, err := s.js.Stream(ctx, wire.PayloadStream); err == nil {
		i := stream.CachedInfo()
		u.Count, u.Bytes, u.Max = int64(i.State.Msgs), int64(i.State.Bytes), i.Config.MaxBytes
	}
	return u
}
