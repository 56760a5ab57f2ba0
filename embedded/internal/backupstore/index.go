package backupstore

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// An index records what a generation contained after an update (invariant B7). Without it, the loss
// of the newest log objects would look like an older backup, and that of payloads like shredding.
type index struct {
	Seq      uint64   `json:"seq"`
	Payloads []string `json:"payloads"`
}

// writeIndex records the end of the log and the payload objects, unless they are recorded.
func (k *keeper) writeIndex(ctx context.Context) error {
	x := index{Seq: k.last}
	for _, o := range k.payloads.objects {
		x.Payloads = append(x.Payloads, o.Name)
	}
	body, err := json.Marshal(x)
	if err != nil {
		return err
	}
	body = append(body, '\n')
	prefix := indexPrefixOf(k.generation)
	listed, err := k.store.listMessages(ctx, prefix)
	if err != nil {
		return err
	}
	if k.index.isNewest(listed) && k.index.contains(body) {
		return k.deleteOlderRevisions(ctx, listed)
	}
	k.index, err = k.writeRevision(ctx, prefix, listed, body)
	return err
}

func (s objects) CheckComplete(ctx context.Context) (err error) {
	for previous, attempt := "", 0; attempt < maxRelistings; attempt++ {
		name, generation, failed := s.findNewestIndex(ctx)
		if failed != nil || name == "" {
			return failed
		}
		if name == previous { // no writer has replaced the missing object
			break
		}
		if previous, err = name, s.checkIndex(ctx, name, generation); !errors.Is(err, ErrDamaged) && !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

func (s objects) findNewestIndex(ctx context.Context) (name string, generation events.Instant, err error) {
	listed, err := s.listMessages(ctx, indexPrefix)
	for _, o := range listed {
		digits, _, _ := strings.Cut(o.Name[len(indexPrefix):], "/")
		if g, invalid := strconv.ParseInt(digits, 10, 64); invalid == nil && events.Instant(g) >= generation {
			name, generation = o.Name, events.Instant(g)
		}
	}
	return name, generation, err
}

func (s objects) checkIndex(ctx context.Context, name string, generation events.Instant) error {
	body, err := s.getChecked(ctx, name)
	if err != nil {
		return err
	}
	var x index
	if json.Unmarshal(body, &x) != nil {
		return s.alteredError(name)
	}
	switch end, err := s.End(ctx); {
	case err != nil || end.Generation > generation:
		return err
	case end.Generation < generation:
		return damaged(fmt.Errorf("the log objects of the newest generation, %d, are missing from %s", generation, s.bucket.URL("")))
	case end.Seq < x.Seq:
		return damaged(fmt.Errorf("the objects with entries %d to %d are missing from %s", end.Seq+1, x.Seq, s.bucket.URL("")))
	}
	listed, err := s.listMessages(ctx, payloadPrefixOf(generation))
	if err != nil {
		return err
	}
	for _, name := range x.Payloads {
		if _, found := slices.BinarySearchFunc(listed, name, func(o objectstore.Object, name string) int { return strings.Compare(o.Name, name) }); !found {
			return damaged(fmt.Errorf("object %s is missing", s.bucket.URL(name)))
		}
	}
	return nil
}
