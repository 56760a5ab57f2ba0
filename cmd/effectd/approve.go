package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// approveCmd signs that an effect may be sent.
type approveCmd struct{ signing }

// Run implements the command.
func (c *approveCmd) Run(e *env) error {
	return c.decide(e, policy.DecisionApprove, func(p wire.Pending) string { return p.Statement }, (*client.Client).Approve)
}

// signing is a decision about one effect or more, each signed with the key of who decides. The
// key stays here: only the signatures are sent.
type signing struct {
	target
	effectRef
	Further []string `arg:"" optional:"" help:"Further effects, to decide about in the same way."`
	Yes     bool     `short:"y" help:"Sign without asking."`
}

// sender sends a signed decision.
type sender func(*client.Client, context.Context, wire.ApprovalRequest) (wire.Effect, error)

// offer is an effect that waits, with the statement to sign.
type offer struct {
	effect    wire.Pending
	statement policy.Statement
}

// decide shows all that is to be signed, asks once, then signs and sends each by itself.
func (c *signing) decide(e *env, decision string, offered func(wire.Pending) string, send sender) error {
	return c.callAs(e, events.RoleApprover, func(who connect.Identity, l *client.Client) error {
		all := []effectRef{c.effectRef}
		for _, id := range c.Further {
			all = append(all, effectRef{Effect: id})
		}
		var offers []offer
		var faults []error
		for _, one := range all {
			o, err := one.offered(e, l, events.ActorOf(who.Tenant, who.Principal), decision, offered)
			if err != nil {
				faults = append(faults, err)
			} else if o != nil {
				offers = append(offers, *o)
			}
		}
		if len(offers) > 0 {
			if err := e.agreed(c.Yes, func(p *page) { offersPage(p, offers, e.now()) }); err != nil {
				return err
			}
		}
		for _, o := range offers {
			signed, err := who.Sign(o.statement.Text())
			if err != nil {
				return err
			}
			x, err := send(l, e.ctx, wire.ApprovalRequest{EffectID: o.effect.EffectID, Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey})
			if err := e.effect(&x, changed(err), false); err != nil {
				faults = append(faults, err)
			}
		}
		return e.failed(faults)
	})
}

// offered is the effect with the statement that the ledger offers about it; nil if this was decided already.
func (w *effectRef) offered(e *env, l *client.Client, approver events.Actor, decision string, text func(wire.Pending) string) (*offer, error) {
	id, err := w.id(e.ctx, l)
	if err != nil {
		return nil, err
	}
	list, err := l.Pending(e.ctx, wire.PendingRequest{EffectID: id})
	if err != nil {
		return nil, err
	}
	if len(list.Pending) == 0 || list.Pending[0].EffectID != id {
		return nil, e.decided(l, id, decision)
	}
	s, err := policy.ParseStatement(text(list.Pending[0]))
	if err != nil || s.EffectID != id || s.Decision != decision || s.Approver != approver {
		return nil, clierr.Hint(fmt.Errorf("the ledger offers a statement that is not this decision of %s, so it was not signed", approver), "compare the versions of this program and of the node: effectd ledger status")
	}
	return &offer{list.Pending[0], s}, nil
}

// failed prints what failed of several things, if it is more than one.
func (e *env) failed(faults []error) error {
	switch len(faults) {
	case 0:
		return nil
	case 1:
		return faults[0]
	}
	worst := 0
	for _, err := range faults {
		worst = max(worst, e.fail(err))
	}
	return exit(worst)
}

// agreed shows what is to be signed, on standard error (M3), and asks for a yes
// unless --yes gave it. A program that calls without a terminal and without any
// input agrees by calling the command.
func (e *env) agreed(yes bool, show func(*page)) error {
	if yes && e.json {
		return nil
	}
	p := newPage(e.err)
	show(p)
	p.flush()
	if yes {
		return nil
	}
	_, _ = fmt.Fprint(e.err, "Sign this? [y/N] ")
	answer, err := bufio.NewReader(e.in).ReadString('\n')
	if answer == "" && errors.Is(err, io.EOF) && !terminal(e.in) {
		e.note("yes: nobody is there to ask")
		return nil
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return clierr.Hint(errors.New("nothing was signed"), "answer yes, or give --yes")
}

// terminal reports whether a person may be there to answer. The null device is a
// character device as well.
func terminal(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return false
	}
	is, err := f.Stat()
	if err != nil || is.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(is, null)
}

// offersPage says what the signatures will mean.
func offersPage(p *page, all []offer, now time.Time) {
	for i := range all {
		if i > 0 {
			p.line("")
		}
		statementPage(p, &all[i].statement, &all[i].effect, now)
	}
	if len(all) > 1 {
		p.line("")
		p.field("effects", strconv.Itoa(len(all)))
	}
}

// statementPage says what a signature will mean: the statement, and what the
// ledger tells about the effect.
func statementPage(p *page, s *policy.Statement, x *wire.Pending, now time.Time) {
	p.field(s.Decision, string(s.Operation)+" "+s.Resource)
	p.field("asked", display.Fields(x.Exposed))
	p.field("asked by", string(x.Principal))
	p.field("on behalf of", x.Subject)
	for _, r := range x.References {
		p.field(r.Field, referenceWords(&r))
	}
	previewFields(p, x.Preview, x.Previewed, now)
	p.field("why asked", x.Reason)
	p.field("at most", amountsText(s.MaxCost))
	if s.Decision == policy.DecisionApprove { // a denial costs nothing
		p.field("budget", budgetWords(x.Budget))
	}
	p.field("until", when(s.ExpiresAt, now))
	p.field("effect", string(s.EffectID))
	p.field("binding", string(s.BindingDigest))
	p.field("ledger", string(s.LedgerID))
	p.field("signed by", string(s.Approver))
}

// decided answers for an effect that does not wait: the same decision again is
// done; any other cannot be made any more.
func (e *env) decided(l *client.Client, id events.EffectID, decision string) error {
	x, err := l.Get(e.ctx, wire.GetRequest{EffectID: id})
	if err != nil {
		return err
	}
	denied := x.State == wire.StateRefused && x.Reason == events.ReasonApprovalDenied
	approved := x.State != wire.StateRefused && x.Permit != nil && x.Permit.Kind == events.AuthorizationApproval
	if decision == policy.DecisionDeny && denied || decision == policy.DecisionApprove && approved {
		x.Repeat = true
		return e.effect(&x, nil, false)
	}
	refusal := wire.NewError(wire.IllegalTransition, "the effect does not wait for approval")
	if x.State == wire.StateRefused {
		refusal = aggregate.RefusalError(x.Reason)
	}
	refusal.Effect = &x
	return refusal
}
