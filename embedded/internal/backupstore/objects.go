package backupstore

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// objects is a [Store] in object storage.
type objects struct{ bucket *objectstore.Bucket }

// maxRelistings limits how often a reader lists the objects again in a row, because a running
// writer has replaced the one that it was about to read.
const maxRelistings = 8

func (s objects) End(ctx context.Context) (End, error) {
	// The first page is small, because only an unfinished generation puts many objects before the end.
	for after, limit := "", 16; ; limit = 1000 {
		page, err := s.bucket.List(ctx, logPrefix, after, limit)
		if err != nil {
			return End{}, unreachable(err)
		}
		if len(page) == 0 && after == "" {
			return End{}, fmt.Errorf("%w in %s: the prefix has no objects of a log", ErrAbsent, s.bucket.URL(""))
		}
		if len(page) == 0 {
			return End{}, fmt.Errorf("%w in %s: no backup has been completed there", ErrAbsent, s.bucket.URL(""))
		}
		// A partial object is normally the newest of an unfinished generation. The writer that
		// finished the generation may have been behind it, so the generation is searched.
		for _, listed := range page {
			if o, ok := parseLogObject(listed); ok && !o.partial {
				return o.End, nil
			}
		}
		after = page[len(page)-1].Name
	}
}

// listLog returns up to `limit` of a generation's newest log objects, or all if the limit is 0.
func (s objects) listLog(ctx context.Context, generation events.Instant, limit int) (all []logObject, err error) {
	listed, err := s.bucket.List(ctx, logPrefixOf(generation), "", limit)
	for _, l := range listed {
		if o, ok := parseLogObject(l); ok {
			o.listed = l.Name
			all = append(all, o)
		}
	}
	if len(listed) == limit && len(all) < limit { // other objects have taken up some of the places
		return s.listLog(ctx, generation, 0)
	}
	return all, unreachable(err)
}

// get reads an object that has been listed. If it is gone, the error matches [fs.ErrNotExist].
func (s objects) get(ctx context.Context, name string) ([]byte, error) {
	body, err := s.bucket.Get(ctx, name)
	return body, unreachable(err)
}

func (s objects) alteredError(name string) error {
	return damaged(fmt.Errorf("object %s was altered", s.bucket.URL(name)))
}

func (s objects) missingError(seq uint64) error {
	return damaged(fmt.Errorf("the object with entry %d is missing from %s", seq, s.bucket.URL("")))
}

// readLogObject returns the contents of an object after it has verified every entry.
func (s objects) readLogObject(ctx context.Context, o logObject) ([]byte, error) {
	body, err := s.get(ctx, o.name())
	if err != nil {
		return nil, err
	}
	lines, err := newLineReader(body)
	if err != nil {
		return nil, err
	}
	defer lines.close()
	for seq, prev := o.first, events.Digest(""); ; seq++ {
		line, err := lines.next()
		if errors.Is(err, io.EOF) && seq == o.Seq+1 && prev == o.SHA256 {
			return body, nil
		}
		if h := archive.HeaderOf(line); err != nil || h.Seq != seq || prev != "" && h.Prev != prev {
			return nil, s.alteredError(o.name())
		}
		prev = events.DigestBytes(line)
	}
}

func (s objects) LogAfter(ctx context.Context, seq uint64) (*archive.Reader, error) {
	end, err := s.End(ctx)
	if err != nil {
		return nil, err
	}
	c := &logCursor{store: s, end: end, last: seq}
	if err := c.list(ctx); err != nil {
		return nil, err
	}
	return archive.NewReader(end.Seq-min(seq, end.Seq), func() ([]byte, error) { return c.next(ctx) }, c.closeObject), nil
}

// A logCursor reads the entries of one generation up to a given end.
type logCursor struct {
	store  objects
	end    End
	needed []logObject
	// ends holds the digest that each listed object claims for its last entry.
	ends map[uint64][]logObject

	last  uint64      // the last entry that was returned
	lines *lineReader // the open object, or nil
	at    uint64      // the entry that `lines` returns next
}

func (c *logCursor) list(ctx context.Context) error {
	all, err := c.store.listLog(ctx, c.end.Generation, 0)
	c.needed, _ = splitCovered(all)
	c.ends = map[uint64][]logObject{}
	for _, o := range all {
		c.ends[o.Seq] = append(c.ends[o.Seq], o)
	}
	return err
}

func (c *logCursor) next(ctx context.Context) ([]byte, error) {
	for c.last < c.end.Seq {
		if c.lines == nil {
			if err := c.openObject(ctx); err != nil {
				return nil, err
			}
		}
		line, err := c.lines.next()
		if errors.Is(err, io.EOF) {
			c.closeObject()
			continue
		}
		if err != nil {
			return nil, err
		}
		c.at++
		if c.at-1 <= c.last {
			continue // the objects overlap
		}
		c.last++
		for _, o := range c.ends[c.last] {
			if o.SHA256 != events.DigestBytes(line) {
				return nil, damaged(fmt.Errorf("object %s has another entry %d than the other objects, so two copies of the ledger "+
					"have written to this backup; delete the log objects of the copy that you give up", c.store.bucket.URL(o.name()), c.last))
			}
		}
		return line, nil
	}
	return nil, io.EOF
}

// openObject opens the object that has the next entry.
func (c *logCursor) openObject(ctx context.Context) (err error) {
	for range maxRelistings {
		i := slices.IndexFunc(c.needed, func(o logObject) bool { return o.Seq > c.last })
		if i < 0 || c.needed[i].first > c.last+1 {
			// A listing of several pages can miss an object that is compacted in the meantime.
			err = c.store.missingError(c.last + 1)
		} else {
			var body []byte
			if body, err = c.store.readLogObject(ctx, c.needed[i]); err == nil {
				c.at = c.needed[i].first
				c.lines, err = newLineReader(body)
			}
			if !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := c.list(ctx); err != nil {
			return err
		}
	}
	return err
}

func (c *logCursor) closeObject() {
	if c.lines != nil {
		c.lines.close()
		c.lines = nil
	}
}

func (s objects) listMessages(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	listed, err := s.bucket.List(ctx, prefix, "", 0)
	return slices.DeleteFunc(listed, func(o objectstore.Object) bool { return !messageNamePattern.MatchString(o.Name) }), unreachable(err)
}

// getChecked reads an object whose name ends in the digest of its contents.
func (s objects) getChecked(ctx context.Context, name string) ([]byte, error) {
	body, err := s.get(ctx, name)
	if err == nil && !strings.HasSuffix(name, messageSuffix(body)) {
		return nil, s.alteredError(name)
	}
	return body, err
}

func (s objects) readMessages(ctx context.Context, name string, use func(archive.Message) error) error {
	body, err := s.getChecked(ctx, name)
	if err != nil {
		return err
	}
	for line := range bytes.Lines(body) {
		var m archive.Message
		if json.Unmarshal(line, &m) != nil {
			return s.alteredError(name)
		}
		if err := use(m); err != nil {
			return err
		}
	}
	return nil
}

func (s objects) Payloads(ctx context.Context, use func(archive.Message) error) error {
	end, err := s.End(ctx)
	if err != nil {
		return err
	}
	done := map[string]bool{}
	for attempt := 1; ; attempt++ {
		listed, err := s.listMessages(ctx, payloadPrefixOf(end.Generation))
		var refused error
		for _, o := range listed {
			if err == nil && !done[o.Name] {
				err = s.readMessages(ctx, o.Name, func(m archive.Message) error { refused = use(m); return refused })
				done[o.Name] = err == nil
			}
		}
		if refused != nil || !errors.Is(err, fs.ErrNotExist) || attempt == maxRelistings {
			return err
		}
	}
}

func (s objects) Requests(ctx context.Context, use func(archive.Message) error) error {
	end, err := s.End(ctx)
	if err != nil {
		return err
	}
	for attempt, tried := 1, ""; ; attempt++ {
		listed, err := s.listMessages(ctx, requestPrefixOf(end.Generation))
		if err != nil {
			return err
		}
		if len(listed) == 0 || listed[len(listed)-1].Name == tried {
			return damaged(fmt.Errorf("the object with the queued requests is missing from %s", s.bucket.URL("")))
		}
		tried = listed[len(listed)-1].Name
		var lines []archive.Message
		err = s.readQueueRevision(ctx, tried, func(m archive.Message) error { lines = append(lines, m); return nil })
		if errors.Is(err, fs.ErrNotExist) && attempt < maxRelistings {
			continue
		}
		for _, m := range lines {
			if err == nil {
				err = use(m)
			}
		}
		return err
	}
}

func (s objects) readQueueRevision(ctx context.Context, name string, use func(archive.Message) error) error {
	return s.readMessages(ctx, name, func(m archive.Message) error {
		if m.Subject != partSubject {
			return use(m)
		}
		if !queuePartPattern.Match(m.Data) {
			return s.alteredError(name)
		}
		return s.readMessages(ctx, string(m.Data), use)
	})
}

func (s objects) Keyring(ctx context.Context) ([]byte, error) {
	keyring, err := s.bucket.Get(ctx, keyringName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, noKeyringError{s.bucket.URL("")}
	}
	return keyring, unreachable(err)
}

func (s objects) KeyringCopies(ctx context.Context) (_ map[string][]byte, err error) {
	for range maxRelistings {
		var listed []objectstore.Object
		listed, err = s.bucket.List(ctx, keyringCopyPrefix, "", 0)
		copies := map[string][]byte{}
		for _, o := range listed {
			if err == nil && keyringCopyPattern.MatchString(o.Name) {
				copies[s.bucket.URL(o.Name)], err = s.bucket.Get(ctx, o.Name)
			}
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return copies, unreachable(err)
		}
	}
	return nil, unreachable(err)
}

func (s objects) WriteKeyring(ctx context.Context, keyring []byte, replaced []string) error {
	if err := s.bucket.Put(ctx, keyringCopyPrefix+string(events.DigestBytes(keyring))+".json", keyring); err != nil {
		return unreachable(err)
	}
	// The copies are deleted first, so that they do not pile up while keyring.json cannot be written.
	var errs []error
	var outdated []string
	for _, location := range replaced {
		outdated = append(outdated, keyringCopyPrefix+path.Base(location))
	}
	if isRecorded, _ := s.OwnerSavesKeys(ctx); isRecorded { // a keyring takes precedence anyway
		outdated = append(outdated, ownerKeysName)
	}
	for _, name := range outdated {
		if err := s.bucket.Delete(ctx, name); !errors.Is(err, objectstore.ErrRefused) { // invariant B10
			errs = append(errs, err)
		}
	}
	return unreachable(errors.Join(append(errs, s.bucket.Put(ctx, keyringName, keyring))...))
}
