package sealed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// ErrAway is returned when the stream is unavailable. The payload may still exist.
var ErrAway = errors.New("the protected payload store is unavailable")

const apiTimeout = 5 * time.Second

// Store stores a ledger's protected payloads. It is safe for concurrent use.
type Store struct {
	js     jetstream.JetStream
	config Config
	load   func() (*Key, error)
	log    *slog.Logger

	mu sync.Mutex
	at *streamAndKey // nil until the stream and the key have been validated

	holds     payloadHolds
	recent    recentCiphers
	responses *Responses

	tidyBatch int
	tidyMu    sync.Mutex // held during [Store.Tidy]
	tidied    tidyProgress
	expiry    expiryRecord
}

type streamAndKey struct {
	js     jetstream.JetStream
	stream jetstream.Stream
	key    *Key
}

// New returns a ledger's payload store. The store looks up its stream and loads its key lazily, on
// first use. If either step fails, the next call tries again.
func New(js jetstream.JetStream, c Config, load func() (*Key, error), log *slog.Logger) *Store {
	s := &Store{js: js, config: c, load: load, log: log, tidyBatch: defaultTidyBatch}
	s.responses = &Responses{store: s, expiries: map[string]events.Instant{}}
	return s
}

// Responses returns the response store, which uses the same encryption key as the payloads.
func (s *Store) Responses() *Responses { return s.responses }

// attach looks up the payload stream and loads the key. If it returns [ErrAway], the failure is
// temporary. Any other error means that protected payloads are disabled, and describes the reason.
func (s *Store) attach(ctx context.Context) (*streamAndKey, error) {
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
	if by := stream.CachedInfo().Config.Metadata[payloadKeyMetadata]; by != "" && !key.hasPublicKey(by) {
		return nil, errors.New("the payload key does not match the key used to encrypt this ledger's payloads")
	} else if by != "" && by != key.public {
		// record the new public key, so that other nodes can detect that their key is outdated
		config := stream.CachedInfo().Config
		config.Metadata = maps.Clone(config.Metadata)
		config.Metadata[payloadKeyMetadata] = key.public
		if _, err := s.js.UpdateStream(ctx, config); err != nil {
			return nil, fmt.Errorf("%w: cannot record the new key in the stream: %w", ErrAway, err)
		}
	}
	s.at = &streamAndKey{s.js, stream, key}
	return s.at, nil
}

// Renew makes the store reload the stream and the key, for example after a key rotation.
func (s *Store) Renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = nil
}

// Off returns the reason why protected payloads are unavailable, or "" if they are available.
func (s *Store) Off(ctx context.Context) string {
	if _, err := s.attach(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// Seal performs the next step in sealing a protected payload, and returns the updated
// [aggregate.Sealing]. The first call for a request computes the digests, and the second call
// stores the payload, which the caller must [Store.Hold].
func (s *Store) Seal(ctx context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error) {
	next, r := c.Sealing, &c.Request
	at, err := s.attach(ctx)
	switch {
	case errors.Is(err, ErrAway):
		return next, wire.NewError(wire.LedgerUnavailable, "the payload cannot be stored right now; nothing was prepared")
	case err != nil && c.Queued != 0: // a denial would be final, and the next leader may have the key
		return next, wire.NewError(wire.LedgerUnavailable, "protected payloads are unavailable: "+err.Error())
	case err != nil:
		return next, wire.FieldError(wire.Unsupported, "operation", "protected payloads are unavailable: "+err.Error())
	}
	if next.PayloadSHA256 == "" {
		next.PayloadSHA256 = at.key.digest(c.Caller, *r.RunID, *r.CausalID, r.Payload)
		next.RequestSHA256 = r.DigestWith(next.PayloadSHA256)
		next.Keys, next.Calls = []string{at.key.public}, at.key.CallDigests(aggregate.CallDigestIn(r.Payload))
		for k := at.key.former; k != nil; k = k.former {
			next.Keys = append(next.Keys, k.public)
			digest := k.digest(c.Caller, *r.RunID, *r.CausalID, r.Payload)
			next.Former, next.FormerPayloads = append(next.Former, r.DigestWith(digest)), append(next.FormerPayloads, digest)
		}
		return next, nil
	}
	subject := wire.PayloadSubject(c.Tenant, next.PayloadSHA256)
	written, refusal := s.put(ctx, at, subject, r.Payload)
	next.Stored = refusal == nil
	isFirstCall := c.NonceSHA256 != "" && c.Replaces == ""
	if written != nil && isFirstCall && slices.Index(next.Keys, at.key.public) == 0 { // the digest has this key, too
		if aead, err := (unsealedPayload{ciphertext: written, key: at.key}).newResultCipher(); err == nil {
			s.recent.add(subject, aead)
		}
	}
	return next, refusal
}

// put stores a payload and blocks until the write is durable (invariant S1). It returns the ciphertext, unless
// the stream may hold an earlier copy instead.
func (s *Store) put(ctx context.Context, at *streamAndKey, subject string, payload events.Raw) (written []byte, _ *wire.Error) {
	body := at.key.seal(payload)
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	var err error
	for range 2 {
		if _, err = s.js.Publish(ctx, subject, body); err == nil {
			return body, nil
		}
		// Check whether the payload was stored despite the error. The acknowledgement may have been
		// lost, or the stream may have rejected the payload because it already has a copy
		// (invariant S2).
		if _, e := at.read(ctx, subject); e == nil {
			return nil, nil
		} else if !errors.Is(e, ErrGone) {
			break
		}
	}
	if isStorageFull(err) {
		return nil, wire.NewError(wire.CapacityExhausted, "the protected payload store is full")
	}
	return nil, wire.NewError(wire.LedgerUnavailable, "the payload could not be stored; nothing was prepared")
}

// Error codes that the NATS server returns when it has run out of storage.
const (
	codeAccountLimitExceeded  = 10002
	codeInsufficientResources = 10023
	codeMemoryExceeded        = 10028
	codeStorageExceeded       = 10047
	codeStoreFailed           = 10077
)

func isStorageFull(err error) bool {
	var refused *jetstream.APIError
	if !errors.As(err, &refused) {
		return false
	}
	switch refused.ErrorCode {
	case codeAccountLimitExceeded, codeInsufficientResources, codeMemoryExceeded, codeStorageExceeded:
		return true
	case codeStoreFailed:
		return refused.Description == "maximum bytes exceeded"
	}
	return false
}

// Open returns an effect's payload from the log or the payload stream. If the error is [ErrAway],
// the caller may retry. Any other error means that the effect can never be sent.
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
		return payload, errors.New("cannot parse the protected payload")
	}
	return payload, nil
}

// unsealedPayload is a decrypted payload that has been verified against the effect's binding.
type unsealedPayload struct {
	plaintext  events.Raw
	ciphertext []byte
	key        *Key // the key that was used to compute the binding's payload digest
}

// unseal reads and decrypts the protected payload of an effect.
func (s *Store) unseal(ctx context.Context, e *aggregate.Effect) (unsealedPayload, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout+beside.Looks*beside.Interval)
	defer cancel()
	at, err := s.attach(ctx)
	if err != nil {
		return unsealedPayload{}, fmt.Errorf("the protected payload cannot be opened: %w", err)
	}
	stored, err := at.find(ctx, e.Prepared.PayloadRef, at.stream.CachedInfo().Config.Replicas)
	if err != nil {
		return unsealedPayload{}, err
	}
	return s.decrypt(ctx, at, e, stored.Data)
}

// decrypt decrypts a stored payload, and verifies that it matches the digest in the binding of
// effect e (invariant S3).
func (s *Store) decrypt(ctx context.Context, at *streamAndKey, e *aggregate.Effect, ciphertext []byte) (unsealedPayload, error) {
	raw, key, err := s.decryptWithKeyReload(ctx, at, ciphertext)
	if errors.Is(err, ErrAway) {
		return unsealedPayload{}, err
	}
	if err != nil {
		return unsealedPayload{}, errors.New("the protected payload cannot be decrypted; keys/payload.xk lacks its key, or the payload was altered")
	}
	c := &e.Prepared.Context
	for key != nil && key.digest(aggregate.Caller{Tenant: e.Tenant}, c.RunID, e.FirstCausalID(), raw) != e.Prepared.Binding.PayloadSHA256 {
		key = key.former
	}
	if key == nil {
		return unsealedPayload{}, errors.New("the protected payload was altered: its digest does not match the binding")
	}
	return unsealedPayload{plaintext: raw, ciphertext: ciphertext, key: key}, nil
}

// decryptWithKeyReload decrypts a message and also returns the keys that were used. If decryption
// fails, the keys are reloaded once, because another node may have sealed the message with a newer
// key.
func (s *Store) decryptWithKeyReload(ctx context.Context, at *streamAndKey, ciphertext []byte) (events.Raw, *Key, error) {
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

// read fetches the message on the given subject from the stream's leader.
func (a *streamAndKey) read(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	return a.find(ctx, subject, 1)
}

// find fetches a message that is known to have been stored on the given subject. Unlike
// [streamAndKey.read], it returns ErrGone only after confirming that the message is really missing.
func (a *streamAndKey) find(ctx context.Context, subject string, replicas int) (*jetstream.RawStreamMsg, error) {
	m, err := beside.Find(ctx, a.js, wire.PayloadStream, replicas, beside.Request{LastFor: subject})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, ErrGone
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	return m, nil
}

// ErrGone is returned when a payload has been shredded or lost.
var ErrGone = errors.New("the protected payload is gone, because it was either shredded or lost")

// Usage returns the stream's size and, if protected payloads are unavailable, the reason.
func (s *Store) Usage(ctx context.Context) wire.Payloads {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	u := wire.Payloads{Reason: s.Off(ctx)}
	if stream, err := s.js.Stream(ctx, wire.PayloadStream); err == nil {
		i := stream.CachedInfo()
		u.Count, u.Bytes, u.Max = int64(i.State.Msgs), int64(i.State.Bytes), i.Config.MaxBytes
	}
	return u
}
