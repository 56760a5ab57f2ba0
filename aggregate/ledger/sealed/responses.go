package sealed

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// errNoResponse is returned when no response is stored for an effect.
var errNoResponse = errors.New("no response is stored")

const (
	defaultResponseStreamBytes = 256 << 20

	// maxPendingBytes limits the memory used by responses that are waiting to be written. Each
	// response counts as its body size plus maxHeaderBytes, so the number of pending responses is
	// bounded too.
	maxPendingBytes = 64 << 20

	// writeTimeout limits how long storing a response can take. Shredding leaves an empty message
	// as a tombstone, and tombstoneTTL is long enough for that message to outlast any write that is
	// still in flight (invariant S8).
	writeTimeout = 2 * apiTimeout
	tombstoneTTL = 6 * writeTimeout
)

// Responses stores service responses in the EFFECT_RESPONSES stream, with one subject per effect.
// It is safe for concurrent use.
type Responses struct {
	store *Store

	streamMu sync.Mutex
	stream   jetstream.Stream // nil before the first write and after a failed write

	mu sync.Mutex
	// pending maps each effect that has writes in flight to a channel, which is closed when the
	// effect's most recent write finishes.
	pending      map[events.EffectID]chan struct{}
	pendingBytes int
	closed       bool
	writers      sync.WaitGroup

	tidyMu sync.Mutex // held during [Responses.Tidy]
	// expiries has the time at which an exception expires, by the subject of its marker.
	expiries map[string]events.Instant
}

// responseSubject returns the subject for an effect's responses. The subject has the same prefix as
// the payload subjects, so existing permissions on an external server also apply to it. An extra
// token distinguishes it from a payload subject.
func responseSubject(tenant events.Tenant, id events.EffectID) string {
	return wire.PayloadPrefix + string(tenant) + ".response." + string(id)
}

// Keep stores an effect's response, if the contract specifies that responses are kept for this
// outcome. It calls `scrub` to get the response and writes it in the background, so the caller is
// never blocked (invariant S7).
//
// `outcome` is empty if the outcome is unknown. `size` is the size of the body before scrubbing.
func (r *Responses) Keep(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool) {
	limit := c.ResponseLimit(outcome)
	if limit == 0 {
		return
	}
	keep := c.ResponseKeep
	if !c.ResponseKeepDeclared {
		keep = cmp.Or(r.store.config.ResponseKeep, keep)
	}
	keep = max(keep, time.Second) // the server does not support TTLs below one second
	size += maxHeaderBytes

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.pendingBytes+size > maxPendingBytes {
		r.store.log.Warn("cannot store a response: the node is stopping, or too many responses are queued", "effect_id", e.ID)
		return
	}
	if r.pending == nil {
		r.pending = map[events.EffectID]chan struct{}{}
	}
	earlier, done := r.pending[e.ID], make(chan struct{})
	r.pending[e.ID] = done
	r.pendingBytes += size
	r.writers.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
		defer cancel()
		got := scrub()
		kept := storedResponse{Response: response{got.Status, got.Headers, got.Body, truncated}.truncate(limit), Returned: c.ReturnResponse, EffectID: e.ID}
		if earlier != nil {
			<-earlier
		}
		if err := r.write(ctx, e, kept, keep, e.IsCall() && outcome == events.OutcomeUnknown); err != nil {
			r.store.log.Warn("cannot store a response", "effect_id", e.ID, "error", err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.pendingBytes -= size
		if r.pending[e.ID] == done {
			delete(r.pending, e.ID)
		}
		close(done)
	})
}

// Close waits for the writes in flight to finish. Any response that is passed to Keep after Close
// is dropped.
func (r *Responses) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.writers.Wait()
}

// write appends a response to the effect's subject, unless the subject's last message is a tombstone.
func (r *Responses) write(ctx context.Context, e *aggregate.Effect, kept storedResponse, keep time.Duration, isUnknownCall bool) error {
	at, err := r.store.attach(ctx)
	if err != nil {
		return err
	}
	plaintext, err := json.Marshal(kept)
	if err != nil {
		return err
	}
	ciphertext := at.key.seal(plaintext)
	if isUnknownCall {
		if err := r.mark(ctx, e, keep); err != nil {
			return err
		}
		keep = 0 // no TTL
	}
	subject := responseSubject(e.Tenant, e.ID)
	for last := uint64(0); ; {
		err := r.publish(ctx, subject, ciphertext, jetstream.WithMsgTTL(keep), jetstream.WithExpectLastSequencePerSubject(last))
		// the server returns this error if the expected last sequence number does not match
		if !errors.Is(err, jetstream.ErrKeyExists) {
			return err
		}
		switch m, err := r.getLastMessage(ctx, subject); {
		case errors.Is(err, errNoResponse):
			last = 0
		case err != nil || len(m.Data) == 0:
			return err
		default:
			last = m.Sequence
		}
	}
}

// publish appends one message to the response stream. If the stream does not respond, publish
// discards the cached stream handle, so that the next call looks the stream up again.
func (r *Responses) publish(ctx context.Context, subject string, data []byte, opts ...jetstream.PublishOpt) error {
	if _, err := r.ensureStream(ctx); err != nil {
		return err
	}
	_, err := r.store.js.Publish(ctx, subject, data, opts...)
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		r.streamMu.Lock()
		defer r.streamMu.Unlock()
		r.stream = nil
	}
	return err
}

// ensureStream returns the response stream, creating it on first use. Creating it on demand is safe
// because, unlike the payload stream, this stream can be missing without any data having been
// damaged.
func (r *Responses) ensureStream(ctx context.Context) (jetstream.Stream, error) {
	r.streamMu.Lock()
	defer r.streamMu.Unlock()
	if r.stream != nil {
		return r.stream, nil
	}
	js, c := r.store.js, r.store.config
	limit := int64(defaultResponseStreamBytes)
	if c.ResponseBytes > 0 {
		limit = c.ResponseBytes
	}
	stream, err := js.Stream(ctx, wire.ResponseStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = js.CreateStream(ctx, jetstream.StreamConfig{
			Name: wire.ResponseStream, Description: "Encrypted responses from services.", Subjects: []string{responseSubject("*", "*")},
			Storage: jetstream.FileStorage, Replicas: max(1, c.Replicas), Discard: jetstream.DiscardOld, MaxBytes: limit, AllowMsgTTL: true,
		})
	} else if err == nil && c.ResponseBytes != beside.AsItIs && stream.CachedInfo().Config.MaxBytes != limit {
		config := stream.CachedInfo().Config
		config.MaxBytes = limit
		stream, err = js.UpdateStream(ctx, config)
	}
	if err != nil {
		return nil, fmt.Errorf("open stream %s: %w", wire.ResponseStream, err)
	}
	if c.Embedded != nil {
		c.Embedded.BoundCaches()
	}
	r.stream = stream
	return stream, nil
}

// getLastMessage returns the newest message on a subject.
func (r *Responses) getLastMessage(ctx context.Context, subject string) (*jetstream.RawStreamMsg, error) {
	return r.getMessage(ctx, beside.Request{LastFor: subject})
}

func (r *Responses) getMessage(ctx context.Context, request beside.Request) (*jetstream.RawStreamMsg, error) {
	m, err := beside.AtLeader(ctx, r.store.js, wire.ResponseStream, request)
	if errors.Is(err, jetstream.ErrMsgNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, errNoResponse
	}
	return m, err
}

// awaitWrites waits until this node has finished writing the responses of an effect.
func (r *Responses) awaitWrites(ctx context.Context, id events.EffectID) error {
	r.mu.Lock()
	done := r.pending[id]
	r.mu.Unlock()
	if done == nil {
		return nil
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// read returns the newest stored response for an effect, or [errNoResponse] if there is none.
// Callers must not treat any other error as "not found", because a response may still exist.
func (r *Responses) read(ctx context.Context, tenant events.Tenant, id events.EffectID) (storedResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	var kept storedResponse
	if err := r.awaitWrites(ctx, id); err != nil {
		return kept, err
	}
	m, err := r.getLastMessage(ctx, responseSubject(tenant, id))
	if err != nil {
		return kept, err
	}
	if len(m.Data) == 0 {
		return kept, errNoResponse
	}
	at, err := r.store.attach(ctx)
	if err != nil {
		return kept, err
	}
	plaintext, _, err := r.store.decryptWithKeyReload(ctx, at, m.Data)
	if err == nil {
		err = json.Unmarshal(plaintext, &kept)
	}
	if err != nil || kept.EffectID != id {
		return storedResponse{}, errors.New("the stored response cannot be decrypted with the payload key, or was altered")
	}
	return kept, nil
}

// remove deletes all of an effect's stored responses (invariant S8). It reports whether it found any.
func (r *Responses) remove(ctx context.Context, e *aggregate.Effect, deleteMessage deleter) (found bool, err error) {
	if err := r.awaitWrites(ctx, e.ID); err != nil {
		return false, err
	}
	subject := responseSubject(e.Tenant, e.ID)
	stream, err := r.ensureStream(ctx)
	if err != nil {
		// If the stream does not exist and cannot be created, there are no responses to shred. Do
		// not return an error in that case, so that the caller can still shred the payload.
		if _, lastErr := r.getLastMessage(ctx, subject); errors.Is(lastErr, errNoResponse) {
			return false, nil
		}
		return false, err
	}
	if err := r.publish(ctx, subject, nil, jetstream.WithMsgTTL(tombstoneTTL)); err != nil {
		return false, fmt.Errorf("shred response: %w", err)
	}
	for next := uint64(1); ; {
		m, err := r.getMessage(ctx, beside.Request{Seq: next, NextFor: subject})
		if errors.Is(err, errNoResponse) {
			return found, nil
		}
		if err == nil && len(m.Data) > 0 {
			err = deleteMessage(stream, ctx, m.Sequence)
			found = found || err == nil
		}
		if err != nil && !errors.Is(err, ErrGone) {
			return false, fmt.Errorf("shred response: %w", err)
		}
		next = m.Sequence + 1
	}
}
