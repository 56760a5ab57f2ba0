package backupstore

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/objectstore"
)

// ExpiryFile is the file of a backup directory that records up to when payloads have expired.
const ExpiryFile = "expired.json"

// An expiry is the record of invariant B16.
type expiry struct {
	UpTo events.Instant `json:"up_to"`
	// SHA256 covers the time and the ledger's ID, because a wrong time would silently drop payloads.
	SHA256 events.Digest `json:"sha256"`
}

func encodeExpiry(ledger events.LedgerID, upTo events.Instant) []byte {
	return append(events.CanonicalOf(expiry{upTo, events.DigestBytes(fmt.Appendf(nil, "%s %d", ledger, upTo))}), '\n')
}

func decodeExpiry(ledger events.LedgerID, location string, body []byte) (events.Instant, error) {
	var x expiry
	if json.Unmarshal(body, &x) != nil || !bytes.Equal(body, encodeExpiry(ledger, x.UpTo)) {
		return 0, damaged(fmt.Errorf("%s was altered, or belongs to another ledger", location))
	}
	return x.UpTo, nil
}

func (d directory) ExpiredUpTo(_ context.Context, ledger events.LedgerID) (events.Instant, error) {
	body, err := os.ReadFile(d.path(ExpiryFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, unreachable(err)
	}
	return decodeExpiry(ledger, d.path(ExpiryFile), body)
}

// RecordExpiry advances the record in a directory, and replaces a damaged one.
func RecordExpiry(ctx context.Context, dir string, ledger events.LedgerID, upTo events.Instant) error {
	d := directory(dir)
	if recorded, err := d.ExpiredUpTo(ctx, ledger); err == nil && recorded >= upTo {
		return nil
	}
	return atomicfile.Write(d.path(ExpiryFile), encodeExpiry(ledger, upTo), 0o600)
}

func expiryPrefixOf(generation events.Instant) string { return fmt.Sprintf("expired/%d/", generation) }

var expiryNamePattern = regexp.MustCompile(`^expired/\d+/\d{19}\.json$`)

// listExpiries returns a generation's records. The latest time sorts last.
func (s objects) listExpiries(ctx context.Context, generation events.Instant) ([]objectstore.Object, error) {
	listed, err := s.bucket.List(ctx, expiryPrefixOf(generation), "", 0)
	return slices.DeleteFunc(listed, func(o objectstore.Object) bool { return !expiryNamePattern.MatchString(o.Name) }), unreachable(err)
}

// readExpiry returns the time in the last of the listed records, or 0 if there is none.
func (s objects) readExpiry(ctx context.Context, ledger events.LedgerID, listed []objectstore.Object) (events.Instant, error) {
	if len(listed) == 0 {
		return 0, nil
	}
	name := listed[len(listed)-1].Name
	body, err := s.get(ctx, name)
	if err != nil {
		return 0, err
	}
	return decodeExpiry(ledger, s.bucket.URL(name), body)
}

func (s objects) ExpiredUpTo(ctx context.Context, ledger events.LedgerID) (events.Instant, error) {
	end, err := s.End(ctx)
	if err != nil {
		return 0, err
	}
	for attempt := 1; ; attempt++ {
		listed, err := s.listExpiries(ctx, end.Generation)
		if err != nil {
			return 0, err
		}
		upTo, err := s.readExpiry(ctx, ledger, listed)
		if !errors.Is(err, fs.ErrNotExist) || attempt == maxRelistings {
			return upTo, err
		}
	}
}

// recordExpiry advances the generation's record, and replaces one that cannot be read.
func (w *worker) recordExpiry(ctx context.Context, upTo events.Instant) error {
	if upTo == 0 {
		return nil
	}
	listed, err := w.store.listExpiries(ctx, w.generation)
	if err != nil {
		return err
	}
	recorded, err := w.store.readExpiry(ctx, w.ledger, listed)
	if err != nil && !isLost(err) {
		return err
	}
	if recorded >= upTo {
		return w.deleteOlderRevisions(ctx, listed)
	}
	name := fmt.Sprintf("%s%019d.json", expiryPrefixOf(w.generation), upTo)
	if err := w.put(ctx, name, encodeExpiry(w.ledger, upTo)); err != nil {
		return err
	}
	listed = slices.DeleteFunc(listed, func(o objectstore.Object) bool { return o.Name == name })
	return w.deleteOlderRevisions(ctx, append(listed, objectstore.Object{Name: name}))
}

// followExpiry records the stream's present time of expiry. That covers every expired payload that the
// last comparison has found to be gone, because the node records an expiry before it deletes.
func (k *keeper) followExpiry(ctx context.Context) error {
	now, err := k.source.PayloadState(ctx)
	if now == nil {
		return err
	}
	isCheckDue := k.passes%passesPerListing == 0
	if now.ExpiredUpTo == k.payloads.expiredUpTo && !isCheckDue {
		return nil
	}
	if err := k.recordExpiry(ctx, now.ExpiredUpTo); err != nil {
		return fmt.Errorf("record which payloads have expired: %w", err)
	}
	k.payloads.expiredUpTo = now.ExpiredUpTo
	return nil
}
