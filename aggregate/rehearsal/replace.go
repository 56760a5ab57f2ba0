package rehearsal

import (
	"bytes"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// replacing returns a random replacement with another amount, or a failure that allows one.
func (w *Walker) replacing() aggregate.Command {
	if w.Pick(3) == 0 {
		return w.Report(w.pickEffect(wire.StateDispatched), events.OutcomeFailed, events.Amounts{"usd_cents": 0})
	}
	e := w.State.Effect(w.pickEffect(wire.StatePrepared, wire.StateAdmitted))
	if w.Pick(3) > 0 {
		e = w.State.Effect(w.pickEnded(func(v *wire.Effect) bool { return v.Replaceable }))
	}
	if e == nil {
		return w.randomPrepare()
	}
	cmd := w.withOtherAmount(e)
	w.requests = append(w.requests, cmd)
	return cmd
}

// withOtherAmount returns a replacement of e with a random amount.
func (w *Walker) withOtherAmount(e *aggregate.Effect) aggregate.Prepare {
	same := Retry(e, e.TaskID())
	r := same.Request
	if start, _, hasAmount := bytes.Cut(r.Payload, []byte(`"amount":`)); hasAmount {
		r.Payload = fmt.Appendf(nil, `%s"amount":%d}`, start, w.pickAmount())
	}
	cmd := PrepareAs(same.Caller, r)
	cmd.Admit, cmd.Replaces, cmd.NoRevert = true, e.ID, w.Pick(2) == 0
	return cmd
}
