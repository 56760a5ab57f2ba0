package sealed

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A server reports a message as gone even if a crash has interrupted its erasure. The embedded server's
// files show what remains, and can be rewritten. On an external server, only a note shows how far an
// earlier erasure got.

// Errors of [Store.Shred] on an external server, which no repeat can fix.
var (
	ErrInterrupted = errors.New("an earlier erasure was interrupted after the NATS server had deleted the data")
	// ErrUnproven is also returned for a payload that an older version has erased, or a restore has left out.
	ErrUnproven = errors.New("the payload has left its stream, but nothing shows that it was erased")
	// ErrAlreadyDeleted means that all else is erased, but the payload has expired or was never stored. Its block may remain.
	ErrAlreadyDeleted = errors.New("the payload had already been deleted")
)

// An erasureNote names the message that is about to be erased. The zero value means that all are erased.
type erasureNote struct {
	Stream string `json:"stream,omitzero"`
	Seq    uint64 `json:"seq,omitzero"`
	// ResponsesOnly is set instead if no erasure is in progress, and the payload is not known to be erased.
	ResponsesOnly bool `json:"responses_only,omitzero"`
}

// erasureNoteTTL is how long a repeat can rely on a note.
const erasureNoteTTL = 90 * 24 * time.Hour

// An erasure is one call of [Store.Shred].
type erasure struct {
	store   *Store
	effect  *aggregate.Effect
	subject string // of the notes, which the attempts that share a payload share too

	wasFinished, wasInterrupted, hasNoted bool
}

func (s *Store) beginErasure(ctx context.Context, e *aggregate.Effect) (*erasure, error) {
	token := events.DigestBytes([]byte(cmp.Or(e.Prepared.PayloadRef, string(e.ID))))
	x := &erasure{store: s, effect: e, subject: responseSubject("~erasure", events.EffectID(token))}
	if s.config.Embedded != nil {
		return x, nil
	}
	m, err := s.responses.getLastMessage(ctx, x.subject)
	if errors.Is(err, errNoResponse) {
		return x, nil
	}
	var note erasureNote
	if err == nil {
		err = json.Unmarshal(m.Data, &note)
	}
	x.wasFinished = note == erasureNote{}
	if err != nil || note.Seq == 0 {
		return x, err
	}
	_, err = beside.AtLeader(ctx, s.js, note.Stream, beside.Request{Seq: note.Seq})
	x.wasInterrupted = errors.Is(err, jetstream.ErrMsgNotFound)
	if x.wasInterrupted || errors.Is(err, jetstream.ErrStreamNotFound) {
		return x, nil
	}
	return x, err
}

// note keeps the evidence of an interruption. A failure must not prevent the erasure: without its
// last note, a repeat fails.
func (x *erasure) note(ctx context.Context, n erasureNote) {
	if x.store.config.Embedded == nil && !x.wasInterrupted {
		x.hasNoted = true
		_ = x.store.responses.publish(ctx, x.subject, events.CanonicalOf(n), jetstream.WithMsgTTL(erasureNoteTTL))
	}
}

// erase is a [deleter]. It returns [ErrGone] if the server rejects the request because the message no longer
// exists, for example after it has expired. A timeout stays an error, because the erasure may be incomplete.
func (x *erasure) erase(stream jetstream.Stream, ctx context.Context, seq uint64) error {
	name := stream.CachedInfo().Config.Name
	x.note(ctx, erasureNote{Stream: name, Seq: seq})
	err := stream.SecureDeleteMsg(ctx, seq)
	if errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
		if _, unread := beside.AtLeader(ctx, x.store.js, name, beside.Request{Seq: seq}); errors.Is(unread, jetstream.ErrMsgNotFound) {
			x.note(ctx, erasureNote{ResponsesOnly: true}) // so that a repeat reports no interruption
			return ErrGone
		}
	}
	return err
}

// finish deals with the messages that were already gone, and reports whether it has erased any.
func (x *erasure) finish(ctx context.Context, hadPayload bool) (found bool, err error) {
	e, server := x.effect, x.store.config.Embedded
	isPayloadGone := e.Prepared.PayloadRef != "" && !hadPayload
	switch {
	case server != nil:
		if _, absent := x.store.responses.ensureStream(ctx); absent == nil {
			found, err = server.EraseDeleted(wire.ResponseStream, responseSubject(e.Tenant, e.ID))
		}
		if err != nil || e.Prepared.PayloadRef == "" {
			return found, err
		}
		hadRemains, err := server.EraseDeleted(wire.PayloadStream, e.Prepared.PayloadRef)
		return found || hadRemains, err
	case x.wasInterrupted:
		return false, ErrInterrupted
	case isPayloadGone && !x.wasFinished && e.Permit != nil: // without a permit, it may never have been stored
		expired, err := ExpiredUpTo(ctx, x.store.js)
		if err != nil || expired < e.UpdatedAt {
			return false, cmp.Or(err, ErrUnproven)
		}
	}
	isOnlyDeleted := isPayloadGone && !x.wasFinished
	if x.hasNoted {
		x.note(ctx, erasureNote{ResponsesOnly: isOnlyDeleted})
	}
	if isOnlyDeleted {
		return false, ErrAlreadyDeleted
	}
	return false, nil
}
