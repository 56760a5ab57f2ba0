package effects

import (
	"errors"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A callView is an effect that its producer performs, with the details that the reader may see.
type callView struct {
	wire.Effect `json:",inline"`
	Arguments   events.Raw `json:"arguments,omitzero"`
	Exception   string     `json:"exception,omitzero"`
}

// showCall shows a call together with its arguments and its exception.
func showCall(e *cli.Env, l *client.Client, x *wire.Effect) {
	v := callView{Effect: *x}
	var err error
	v.Arguments, err = readArguments(e, l, x.EffectID)
	warnIfUnread(e, "arguments", err)
	if mayHaveException(x) && !e.IsForbidden(wire.EffectResponse) {
		r, err := l.Response(e.Ctx, wire.ResponseRequest{EffectID: x.EffectID})
		warnIfUnread(e, "exception", err)
		if r.EffectID == x.EffectID { // a producer may get a later attempt's response
			v.Exception = r.Body
		}
	}
	e.Show(&v, func(p *cli.Page) {
		Print(p, x, e.Now())
		p.Field("arguments", display.Fields(v.Arguments))
		name := "exception"
		for line := range strings.Lines(v.Exception) {
			p.Row(name, strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
			name = ""
		}
	})
}

func mayHaveException(x *wire.Effect) bool {
	hasReturned := x.Outcome == events.OutcomeSucceeded && x.Reason == events.ReasonReported
	return x.SentAt != 0 && x.State != wire.StateDispatched && !hasReturned
}

// readArguments returns as much of the payload as the effect's history shows to the reader.
func readArguments(e *cli.Env, l *client.Client, id events.EffectID) (events.Raw, error) {
	page, err := client.Call[wire.HistoryRequest, wire.History](e.Ctx, l, wire.EffectHistory, wire.HistoryRequest{EffectID: id})
	if err != nil {
		return nil, err
	}
	steps, err := decodeHistory([]wire.History{page})
	for _, s := range steps {
		switch p, isPrepared := s.Event.Data.(events.Prepared); {
		case !isPrepared, s.Event.EffectID != id:
		case p.Payload != nil:
			return p.Payload, nil
		default:
			return p.Exposed, nil
		}
	}
	return nil, err
}

// warnIfUnread warns unless a detail was read, does not exist, or is not for this reader.
func warnIfUnread(e *cli.Env, detail string, err error) {
	if err == nil || errors.Is(err, client.ErrDenied) {
		return
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code.Status()/100 == 4 {
		return
	}
	e.Note("warning: cannot read the call's %s: %s", detail, cli.Sanitize(err.Error()))
}
