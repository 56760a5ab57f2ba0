package intake

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// openDenials holds the retained denials of queued requests for which no effect is known to stand.
type openDenials struct {
	mu        sync.Mutex
	byKey     map[openKey]openDenial
	discarded []*wire.Denial // those that the stream has dropped, until they are taken
	checked   uint64         // the stream's last sequence number at the last search for those
}

// An openKey is shared by the denials that count as one.
type openKey struct {
	step         stepKey
	isChange     bool   // the request asked for something else than the step's effect does
	isCorrection bool   // it had `replaces`
	request      uint64 // set only if the request names no step
}

type openDenial struct {
	*wire.Denial
	seq uint64
}

func namesStep(d *wire.Denial) bool { return d.RunID != "" && d.CausalID != "" }

func newOpenKey(d *wire.Denial) openKey {
	k := openKey{step: newStepKey(aggregate.Caller{Tenant: d.Tenant, Principal: d.Principal}, d.RunID, d.CausalID),
		isChange: d.Code == wire.BindingMismatch || d.Replaces != "", isCorrection: d.Replaces != ""}
	if !namesStep(d) {
		k.request = d.RequestSeq
	}
	return k
}

func (o *openDenials) add(d *wire.Denial, seq uint64) {
	k := newOpenKey(d)
	if hasEffect := d.EffectID != "" && !k.isChange; hasEffect || d.Superseded {
		return
	}
	d.Message = ""
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byKey == nil {
		o.byKey = map[openKey]openDenial{}
	}
	o.byKey[k] = openDenial{d, seq}
}

// accept closes a step's denied change. A denied correction stays open, because the accepted request may be
// a copy of the one that it was to correct.
func (o *openDenials) accept(step stepKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byKey, openKey{step: step, isChange: true})
}

// A denialSubject identifies the denials of which the stream drops the oldest first.
type denialSubject struct {
	tenant events.Tenant
	code   wire.Code
}

// findDiscarded sets aside the open denials that the stream has dropped to make room for new ones.
func (x *denialIndex) findDiscarded(ctx context.Context) error {
	o, last := &x.open, x.tail.last.Load()
	oldest := map[denialSubject]uint64{}
	o.mu.Lock()
	if o.checked != last {
		for _, d := range o.byKey {
			oldest[denialSubject{d.Tenant, d.Code}] = last + 1
		}
	}
	o.mu.Unlock()
	if len(oldest) == 0 {
		return nil
	}
	for s := range oldest {
		m, err := x.tail.get(ctx, wire.DenialStream, beside.Request{Seq: 1, NextFor: wire.DeniedSubject(s.tenant, s.code)})
		if err != nil {
			return err
		}
		if m != nil {
			oldest[s] = m.Sequence
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for k, d := range o.byKey {
		if d.seq < oldest[denialSubject{d.Tenant, d.Code}] {
			o.discarded = append(o.discarded, d.Denial)
			delete(o.byKey, k)
		}
	}
	o.checked = last
	return nil
}

// OpenDenials returns the retained denials of queued requests that may have left work undone, without their
// messages. Copies of a request count once. After an error, the result is what the node already knew.
func (i *Intake) OpenDenials(ctx context.Context) (all []*wire.Denial, err error) {
	x := i.indexes.denials
	if i.denials.Off() != "" {
		return nil, nil
	}
	if err = x.tail.catchUp(ctx); err == nil {
		err = x.findDiscarded(ctx)
	}
	x.open.mu.Lock()
	defer x.open.mu.Unlock()
	for _, d := range x.open.byKey {
		all = append(all, d.Denial)
	}
	return all, err
}

// CloseDenial keeps [Intake.OpenDenials] from returning one of its results again.
func (i *Intake) CloseDenial(d *wire.Denial) {
	o, k := &i.indexes.denials.open, newOpenKey(d)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byKey[k].Denial == d {
		delete(o.byKey, k)
	}
}

// TakeDiscarded returns the open denials that the stream has dropped since the previous call.
func (i *Intake) TakeDiscarded() (all []*wire.Denial) {
	o := &i.indexes.denials.open
	o.mu.Lock()
	defer o.mu.Unlock()
	all, o.discarded = o.discarded, nil
	return all
}
