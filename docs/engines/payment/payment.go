// Package payment is the part of a payment step that does not depend on the engine.
package payment

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Invoice is the payload of the operation "charge".
type Invoice struct {
	Number string `json:"invoice"`
	Cents  int64  `json:"cents"`
}

// A Verdict tells the engine how to continue.
type Verdict string

const (
	Paid        Verdict = "paid"
	Accepted    Verdict = "accepted" // the service finishes the payment later, and can still fail
	NotPaid     Verdict = "not paid" // the only verdict that allows compensation
	Later       Verdict = "later"
	NeedsPerson Verdict = "needs a person"
)

// A Result is plain data, so that an engine can store it in a checkpoint.
type Result struct {
	Verdict Verdict
	Detail  string
	Delay   time.Duration // how long to wait if the verdict is Later
}

// A Payer pays invoices through effectd.
type Payer struct {
	Client *client.Client
	Poll   time.Duration // the delay between two calls for one invoice
}

// Pay pays an invoice at most once, however often it is called with the same run.
func (p Payer) Pay(ctx context.Context, run string, invoice Invoice) Result {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	result, err := p.Client.Do(ctx, client.Request{
		Task: "payables", Run: run, Step: "charge", Operation: "charge", Payload: invoice,
	})
	if errors.Is(err, client.ErrInvalid) {
		return Result{Verdict: NeedsPerson, Detail: err.Error()}
	}
	if err != nil { // no reply, so the invoice may have been paid
		return Result{Later, err.Error(), p.Poll}
	}
	return Result{judge(result), result.String(), p.Poll}
}

func judge(result client.Result) Verdict {
	if r, ok := result.(client.Refused); ok && r.Advice == "" {
		switch r.Code {
		case wire.Paused, wire.QuotaExceeded, wire.CapacityExhausted, wire.NotDispatching,
			wire.ClockUntrusted, wire.LedgerUntrusted:
			return Later
		}
		return NeedsPerson
	}
	switch e := result.Snapshot(); e.Advice {
	case wire.AdviceDone:
		return Paid
	case wire.AdviceAccepted:
		return Accepted
	case wire.AdviceWait, wire.AdviceRepeat, wire.AdviceRetry:
		return Later
	case wire.AdviceNewStep:
		return NotPaid
	case wire.AdviceAskOperator:
		if e.State == wire.StateUnknown { // evidence or an operator can still settle it
			return Later
		}
	}
	return NeedsPerson
}
