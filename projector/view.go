package projector

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// view is what was stored behind one entry. It implements [aggregate.Snapshot], and lasts as
// long as somebody has it and the store is open.
type view struct {
	seq    uint64
	sha256 events.Digest
	*frozen
	absent atomic.Pointer[aggregate.Key] // the record that was not found last: decide and evolve ask for the same
}

// frozen reads the rows of a view. It knows nothing of the view, which may end before it.
type frozen struct {
	fault *fault
	texts *dictionaries
	using sync.RWMutex // held while rows are read
	rows  *pebble.Snapshot
}

// views are those of one store. Each holds up what the store can forget, so one is given back
// when nobody has it any more.
type views struct {
	texts *dictionaries
	mu    sync.Mutex
	open  map[*frozen]struct{}
	ended []*frozen
}

func newViews() *views { return &views{texts: newDictionaries()} }

// take makes a view of a store as it is behind an entry.
func (v *views) take(db *pebble.DB, f *fault, seq uint64, sha256 events.Digest) *view {
	r := &frozen{fault: f, texts: v.texts, rows: db.NewSnapshot()}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range v.ended {
		delete(v.open, r)
		_ = r.close()
	}
	v.ended = nil
	if v.open == nil {
		v.open = map[*frozen]struct{}{}
	}
	v.open[r] = struct{}{}
	taken := &view{seq: seq, sha256: sha256, frozen: r}
	runtime.AddCleanup(taken, v.end, r)
	return taken
}

// end has the next call of take close what nobody has any more. The collector calls it, and
// must not wait for a disk.
func (v *views) end(r *frozen) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.ended = append(v.ended, r)
}

// close ends all views, before their store is closed.
func (v *views) close() (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for r := range v.open {
		err = errors.Join(err, r.close())
	}
	v.open, v.ended = nil, nil
	return err
}

func (r *frozen) close() error {
	r.using.Lock()
	defer r.using.Unlock()
	if r.rows == nil {
		return nil
	}
	err := r.rows.Close()
	r.rows = nil
	return err
}

func (r *frozen) read(f func(pebble.Reader) error) error {
	r.using.RLock()
	defer r.using.RUnlock()
	if r.rows == nil {
		return ErrClosed
	}
	err := f(r.rows)
	if err != nil {
		r.fault.readFailed(err)
	}
	return err
}

func (r *frozen) missed(err error) error {
	if err == nil {
		return nil
	}
	r.fault.missed.Add(1)
	return fmt.Errorf("%w: %w", ErrUnread, err)
}

// At implements [aggregate.Snapshot].
func (v *view) At() (uint64, events.Digest) { return v.seq, v.sha256 }

// Record implements [aggregate.Snapshot].
func (v *view) Record(k aggregate.Key) (value []byte, err error) {
	key := recordKey(k)
	if k.Kind == aggregate.KindName {
		names := strings.SplitN(k.ID, "\x00", 3)
		if len(names) != 3 {
			return nil, errName
		}
		key = keyOf(tableName, names...)
	}
	err = v.read(func(rows pebble.Reader) error {
		if last := v.absent.Load(); last != nil && *last == k {
			return nil
		}
		value, err = v.texts.get(rows, key)
		if errors.Is(err, pebble.ErrNotFound) {
			v.absent.Store(&k)
			return nil
		}
		if err == nil && k.Kind == aggregate.KindName {
			err = checkNamed(rows, k.ID, string(value))
		}
		return err
	})
	return value, v.missed(err)
}

// checkNamed fails if a name leads to neither an effect nor the remains of a collected one. The state
// would treat such a name as unused, and would send the effect again.
func checkNamed(rows pebble.Reader, name, effect string) error {
	for _, k := range []aggregate.Key{{Kind: aggregate.KindEffect, ID: effect}, {Kind: aggregate.KindCausal, ID: name}} {
		_, closer, err := rows.Get(recordKey(k))
		if err == nil {
			return closer.Close()
		}
		if !errors.Is(err, pebble.ErrNotFound) {
			return err
		}
	}
	return fmt.Errorf("the record of effect %s is missing", effect)
}

// Rows implements [aggregate.Snapshot].
func (v *view) Rows(kind aggregate.Kind, from string, most int) (out []aggregate.Row, err error) {
	err = v.read(func(rows pebble.Reader) error {
		it, err := rows.NewIter(&pebble.IterOptions{LowerBound: append([]byte{byte(kind)}, from...), UpperBound: after([]byte{byte(kind)})})
		if err != nil {
			return err
		}
		for valid := it.First(); valid && err == nil && len(out) < most; valid = it.Next() {
			var value []byte
			if value, err = it.ValueAndErr(); err == nil {
				value, err = v.texts.copyOf(rows, it.Key(), value)
			}
			if err == nil {
				out = append(out, aggregate.Row{ID: string(it.Key()[1:]), Value: value})
			}
		}
		return errors.Join(err, it.Error(), it.Close())
	})
	return out, v.missed(err)
}
