package projector

import (
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A workSketch is the part of an [aggregate.Work] that an effect's summary shows.
type workSketch struct {
	operation events.OperationName
	resource  string
	step      events.CausalID
}

// markRepeatedWork keeps a page's steps out of a retry if they have no business key, and a later step has
// requested the same work since their trouble began.
func (x *concernList) markRepeatedWork(page []*wire.Effect) error {
	s, tenant := x.state, x.filter.caller.Tenant
	byWork, sketches, later := map[aggregate.Work][]*wire.Effect{}, map[workSketch]bool{}, span{prefix: creationIndexPrefix(tenant)}
	for _, v := range page {
		if v.State == wire.StateAdmitted { // its producer was told to wait
			continue
		}
		if e := s.Effect(v.EffectID); e != nil && v.BusinessKey == "" && v.Attention.NoRetry == "" {
			work := s.WorkOf(e)
			byWork[work], sketches[workSketch{v.Operation, v.Resource, work.Step}] = append(byWork[work], v), true
			later.from = string(e.ID) // the page's oldest step comes last
		}
	}
	if len(byWork) == 0 {
		return nil
	}
	var rowErr error
	err := scanNewestFirst(x.rows, []span{later}, func(id events.EffectID, summary []byte) bool {
		if len(summary) > 0 {
			v, err := x.filter.summaries.decode(tenant, summary)
			rowErr = err
			if err != nil {
				return false
			}
			if !sketches[workSketch{v.Operation, v.Resource, v.CausalID}] && !sketches[workSketch{v.Operation, v.Resource, ""}] {
				return true
			}
		}
		x.markRepeatedBy(s.Effect(id), byWork)
		return len(byWork) > 0
	})
	return errors.Join(err, rowErr)
}

// markRepeatedBy marks the steps whose work `other` requests. It must be called for the newest effect first.
func (x *concernList) markRepeatedBy(other *aggregate.Effect, byWork map[aggregate.Work][]*wire.Effect) {
	if other == nil || other.Prepared.Binding.Retry != nil { // the first attempt stands for its step
		return
	}
	named := x.state.WorkOf(other)
	unnamed := named
	named.Step, unnamed.Step = other.FirstCausalID(), ""
	for _, work := range []aggregate.Work{named, unnamed} {
		for _, v := range byWork[work] {
			if v.EffectID < other.ID && v.Attention.Since <= other.CreatedAt {
				v.Attention.NoRetry = "a later step has the same payload, and may have done the work; " +
					"dismiss this one, or retry it by its effect ID if it is separate work"
			}
		}
		delete(byWork, work)
	}
}
