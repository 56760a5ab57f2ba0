// Package beside opens the ledger's auxiliary JetStream streams. Like the log itself, these streams
// must never lose messages silently, and they are created only by `effectd init`.
package beside

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const apiTimeout = 5 * time.Second

// AsItIs is a special MaxBytes value that tells [Open] to leave the stream's sizes unchanged. Use
// it when another node manages them.
const AsItIs = -1

// ErrAway is returned when the stream does not respond. It does not imply that the stream is
// missing or damaged.
var ErrAway = errors.New("is not responding")

// A configError describes settings that an administrator has to correct.
type configError string

func (e configError) Error() string { return string(e) }

// Open looks up a stream and validates its configuration. It updates the stream's limits to match
// the desired configuration, except for the sizes if want.MaxBytes is [AsItIs].
func Open(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, log *slog.Logger) (jetstream.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	stream, err := js.Stream(ctx, want.Name)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, fmt.Errorf("the stream %s is missing; it was deleted or not restored, or the ledger was created by an older version "+
			"of effectd that did not use it. Only effectd recover recreates it, and for payloads that needs keys/payload.xk", want.Name)
	case err != nil:
		return nil, fmt.Errorf("the stream %s %w: %w", want.Name, ErrAway, err)
	}
	have := stream.CachedInfo().Config
	if found := findConfigProblems(have, want); len(found) > 0 {
		return nil, configError("the stream " + want.Name + " " + strings.Join(found, ", "))
	}
	// Never lower the limits on messages, because the server would drop those that exceed them. A
	// negative limit is no limit.
	bounded := have
	if have.MaxMsgsPerSubject > 0 {
		bounded.MaxMsgsPerSubject = max(have.MaxMsgsPerSubject, want.MaxMsgsPerSubject)
	}
	if want.MaxBytes != AsItIs {
		bounded.MaxBytes, bounded.MaxMsgSize = want.MaxBytes, max(have.MaxMsgSize, want.MaxMsgSize)
	}
	if bounded.MaxBytes == have.MaxBytes && bounded.MaxMsgsPerSubject == have.MaxMsgsPerSubject && bounded.MaxMsgSize == have.MaxMsgSize {
		return stream, nil
	}
	if _, err := js.UpdateStream(ctx, bounded); err != nil {
		log.Warn("cannot update the limits of a stream", "stream", want.Name, "error", err)
	}
	return stream, nil
}

// findConfigProblems lists the settings that could make a stream lose messages silently or accept
// messages from other sources.
func findConfigProblems(c, want jetstream.StreamConfig) (found []string) {
	isQueue := want.Retention == jetstream.WorkQueuePolicy
	for _, rule := range []struct {
		broken  bool
		message string
	}{
		{!slices.Equal(c.Subjects, want.Subjects), "has the wrong subjects"},
		{c.Retention != want.Retention, "has the wrong retention policy"},
		{c.Discard != want.Discard, "has the wrong discard policy"},
		{isQueue && c.MaxMsgsPerSubject > 0 && !c.DiscardNewPerSubject, "discards the oldest messages of a full subject"},
		{isQueue && c.DenyDelete, "denies the deletion of messages"},
		{c.Storage != want.Storage, "does not use file storage"},
		{c.PersistMode != jetstream.DefaultPersistMode, "persists asynchronously"},
		{c.MaxBytes <= 0, "does not have a size limit"},
		{c.MaxAge > 0 || c.AllowMsgTTL, "limits the age of messages"},
		{c.NoAck, "does not acknowledge messages"},
		{c.AllowRollup, "allows rollup"},
		{c.Mirror != nil || len(c.Sources) > 0, "mirrors or sources another stream"},
		{want.Duplicates > 0 && c.Duplicates > 10*want.Duplicates, "has a duplicate window that is too long"},
	} {
		if rule.broken {
			found = append(found, rule.message)
		}
	}
	return found
}
