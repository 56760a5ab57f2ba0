package sealed

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
)

// A crash inside the server leaves what a plain deletion leaves.
func TestRepeatOnExternalServerFinishesOrFails(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{})
	f.submitLetter("open") // keeps the block's file
	for name, c := range map[string]struct {
		isNoted bool
		remove  deleter
		want    error
	}{
		"before the erasure":  {true, func(jetstream.Stream, context.Context, uint64) error { return nil }, nil},
		"inside the server":   {true, jetstream.Stream.DeleteMsg, ErrInterrupted},
		"in an older version": {false, jetstream.Stream.DeleteMsg, ErrUnproven},
	} {
		e := f.submitLetter(string(events.DigestOf(name)))
		at, err := f.attach(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		m, err := at.read(t.Context(), e.Prepared.PayloadRef)
		x, unread := f.beginErasure(t.Context(), e)
		if err != nil || unread != nil {
			t.Fatal(err, unread)
		}
		if c.isNoted {
			x.note(t.Context(), erasureNote{Stream: at.stream.CachedInfo().Config.Name, Seq: m.Sequence})
		}
		if err := c.remove(at.stream, t.Context(), m.Sequence); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := f.Shred(t.Context(), e, "main/operator", ""); !errors.Is(err, c.want) || f.isOnDisk(m.Data) != (err != nil) {
				t.Errorf("after a crash %s: error = %v, on disk = %v; want %v, and an error only while it is on disk", name, err, f.isOnDisk(m.Data), c.want)
			}
		}
	}
}

// The erasure of a response must not make a repeat take the expired payload for erased.
func TestExpiredPayloadNeverCountsAsErasedOnExternalServer(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{})
	e := f.submitLetter("expired")
	f.storeResponse(e, true, events.OutcomeSucceeded, "sent")
	f.readStoredResponse(e)
	f.revoke(e)
	f.wantTidy("as the payload expires", 0, 1, 20)
	for _, hasResponse := range []bool{true, false} {
		if found, err := f.Shred(t.Context(), e, "main/operator", ""); found != hasResponse || !errors.Is(err, ErrAlreadyDeleted) {
			t.Errorf("Shred = %v, %v, want %v and %v", found, err, hasResponse, ErrAlreadyDeleted)
		}
	}
}

// A response's TTL can expire between the shred's read and its delete.
func TestResponseThatExpiresDuringShredIsNoInterruption(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{ResponseKeep: time.Hour})
	e := f.submitLetter("shredded")
	f.storeResponse(e, true, events.OutcomeSucceeded, "sent")
	f.readStoredResponse(e)
	x, err := f.beginErasure(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	expired := 0
	found, err := f.responses.remove(t.Context(), e, func(stream jetstream.Stream, ctx context.Context, seq uint64) error {
		expired++
		if err := stream.DeleteMsg(ctx, seq); err != nil {
			t.Fatal(err)
		}
		return x.erase(stream, ctx, seq)
	})
	if found || err != nil || expired != 1 {
		t.Fatalf("remove = %v, %v after %d expiries, want false and no error after one", found, err, expired)
	}
	if hadPayload, err := f.shredPayload(t.Context(), e, x); !hadPayload || err != nil {
		t.Fatalf("shredPayload = %v, %v, want true", hadPayload, err)
	}
	if _, err := x.finish(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if found, err := f.Shred(t.Context(), e, "main/operator", ""); found || err != nil {
		t.Errorf("a repeat = %v, %v, want false and no error", found, err)
	}
}

// A message that the server refuses to delete has not expired.
func TestRefusedErasureFails(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{})
	e := f.submitLetter("kept")
	at, err := f.attach(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	config := at.stream.CachedInfo().Config
	config.DenyDelete = true
	if _, err := f.js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Shred(t.Context(), e, "main/operator", ""); !errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
		t.Errorf("error = %v, want %v", err, jetstream.ErrMsgDeleteUnsuccessful)
	}
}

// A racingStream deletes each message just before its erasure, which then fails with err if that is set.
type racingStream struct {
	jetstream.Stream
	err error
}

func (s racingStream) SecureDeleteMsg(ctx context.Context, seq uint64) error {
	if err := cmp.Or(s.DeleteMsg(ctx, seq), s.err); err != nil {
		return err
	}
	return s.Stream.SecureDeleteMsg(ctx, seq)
}

// A payload that disappears during a shred does not count as erased. A repeat reports an interruption
// only if the server did not reply.
func TestPayloadThatDisappearsDuringShredIsNotErased(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ reply, first, repeat error }{
		"deleted before the request": {nil, ErrUnproven, ErrUnproven},
		"the request times out":      {context.DeadlineExceeded, context.DeadlineExceeded, ErrInterrupted},
	} {
		f := newFixture(t, Config{})
		e := f.submitLetter("shredded")
		at, err := f.attach(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		at.stream = racingStream{at.stream, c.reply}
		for i, want := range []error{c.first, c.repeat} {
			if found, err := f.Shred(t.Context(), e, "main/operator", ""); found || !errors.Is(err, want) {
				t.Errorf("%s: shred %d = %v, %v, want false and %v", name, i+1, found, err, want)
			}
		}
	}
}
