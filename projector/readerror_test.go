package projector

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// wantEachReadErrorReported stores each key in a block of its own, and fails each read of the disk in turn.
// Pebble clears an iterator's error at each seek, so a reader that seeks twice can lose one.
func wantEachReadErrorReported(t *testing.T, keys [][]byte, read func(pebble.Reader) error) {
	t.Helper()
	var countdown atomic.Int64
	cache := pebble.NewCache(0)
	defer cache.Unref()
	o := &pebble.Options{Cache: cache, DisableTableStats: true, DisableAutomaticCompactions: true}
	o.Levels[0].BlockSize = 1
	o.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && countdown.Add(-1) == 0 {
			return errorfs.ErrInjected
		}
		return nil
	}))
	db, err := pebble.Open("", o)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, key := range keys {
		err = errors.Join(err, db.Set(key, []byte("row"), nil))
	}
	if err := errors.Join(err, db.Flush(), read(db)); err != nil {
		t.Fatal(err)
	}
	for n := 1; ; n++ {
		countdown.Store(int64(n))
		err := read(db)
		if countdown.Load() > 0 && n > len(keys) {
			return
		}
		if !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("error after read %d has failed = %v, want the injected one", n, err)
		}
	}
}

func TestDependentsReportEachReadError(t *testing.T) {
	p := &Projection{changed: map[aggregate.Key]struct{}{}}
	var keys [][]byte
	for i := range 6 {
		run := aggregate.Key{Kind: aggregate.KindRun, ID: fmt.Sprint(i / 2)}
		p.changed[run] = struct{}{}
		keys = append(keys, fmt.Append(dependentPrefix(run), i))
	}
	wantEachReadErrorReported(t, keys, func(rows pebble.Reader) error {
		return p.addDependents(rows, map[events.EffectID]struct{}{}, false)
	})
}

func TestFieldSearchReportsEachReadError(t *testing.T) {
	value := appendValuePrefix(nil, "main", "7")
	var keys [][]byte
	for i := range 3 {
		keys = append(keys, fmt.Append(appendName(appendValuePrefix(nil, "main", "7"), "invoice"), i))
	}
	wantEachReadErrorReported(t, keys, func(rows pebble.Reader) error {
		c, err := openFieldCondition(rows, value, "invoice")
		for _, bound := range []string{"1", "3", "2", "3"} {
			c.newestBefore(bound)
		}
		return errors.Join(err, fieldConditions{c}.close())
	})
}

func TestStepBackReportsEachReadError(t *testing.T) {
	keys := [][]byte{{'c'}, {'b'}, {'a'}}
	wantEachReadErrorReported(t, keys, func(rows pebble.Reader) error {
		it, err := rows.NewIter(nil)
		if err != nil {
			return err
		}
		for i := 0; i < len(keys) && err == nil; i++ {
			_, err = stepBackTo(it, keys[i])
		}
		return errors.Join(err, it.Close())
	})
}
