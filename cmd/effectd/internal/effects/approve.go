package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ApproveCmd signs an approval, which allows an effect to be sent.
type ApproveCmd struct{ decisionFlags }

// Run implements the command.
func (c *ApproveCmd) Run(e *cli.Env) error {
	return c.decide(e, policy.DecisionApprove, func(p wire.Pending) string { return p.Statement }, (*client.Client).Approve)
}

// decisionFlags holds the arguments that are shared by the `approve` and `deny` commands. Both
// commands sign each decision locally, so the approver's key is never sent to the ledger.
type decisionFlags struct {
	cli.Target
	cli.EffectRef
	More []string `arg:"" optional:"" help:"Additional effects. The same decision applies to all of them."`
	Yes  bool     `short:"y" help:"Sign without prompting for confirmation."`
}

// A sendFunc sends a signed decision.
type sendFunc func(*client.Client, context.Context, wire.ApprovalRequest) (wire.Effect, error)

// An approvalOffer is a pending effect together with the statement to sign.
type approvalOffer struct {
	effect    wire.Pending
	statement policy.Statement
	holders   []string // describes each holder of the business key, other than the first
}

// decide shows the statement for each selected effect and prompts once for confirmation. It then
// signs and sends each decision separately. A statement is never fetched again, because the approver
// would sign an override that they have not seen.
func (f *decisionFlags) decide(e *cli.Env, decision string, offered func(wire.Pending) string, send sendFunc) error {
	return f.CallWithIdentity(e, events.RoleApprover, func(who connect.Identity, l *client.Client) error {
		refs := []cli.EffectRef{f.EffectRef}
		for _, id := range f.More {
			refs = append(refs, cli.EffectRef{Effect: id})
		}
		var offers []approvalOffer
		var errs []error
		results := &decisionResults{e: e, isTable: len(refs) > maxFullStatements && !e.JSON}
		for _, ref := range refs {
			o, err := fetchOffer(e, &ref, l, results, events.ActorOf(who.Tenant, who.Principal), decision, offered)
			if o != nil && len(refs) > 1 && decision == policy.DecisionApprove {
				err = checkBulkApproval(&o.effect)
			}
			if err != nil {
				errs = append(errs, err)
			} else if o != nil {
				offers = append(offers, *o)
			}
		}
		results.flush() // the earlier decisions
		if len(offers) > 0 {
			if err := who.CheckCanSign(); err != nil {
				return err
			}
			if f.Yes && e.JSON { // the statements are not shown
				for i := range offers {
					p := e.NewPage(e.Err)
					for _, w := range approvalWarnings(p, decision, &offers[i].effect) {
						e.Note("warning: effect %s: %s", offers[i].effect.EffectID, cli.Sanitize(w))
					}
				}
			}
			if err := e.Confirm(f.Yes, func(p *cli.Page) { printOffers(p, offers, e.Now()) }); err != nil {
				return err
			}
		}
		var guarded []wire.Effect // shown last, so that their waits overlap
		unadmitted := 0
		for i, o := range offers {
			// Before log format 4, the ledger accepts a statement that names only the first holder.
			if lifts := o.statement.Lifts.OrZero(); lifts.DuplicateOf != "" && len(lifts.Holders) == 0 && slices.ContainsFunc(offers[:i], o.sharesKey) {
				errs = append(errs, clierr.Hint(fmt.Errorf("effect %s was not approved, because an earlier effect of this command has the same "+
					"business key", o.effect.EffectID), "only if the action must happen once more, run: %s", hint.New("approve", "%s", o.effect.EffectID)))
				continue
			}
			signed, err := who.Sign(o.statement.Text())
			if err != nil {
				errs = append(errs, err)
				break
			}
			x, err := send(l, e.Ctx, wire.ApprovalRequest{EffectID: o.effect.EffectID, Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey})
			if err == nil && x.Guarded && x.State == wire.StatePermitted {
				guarded = append(guarded, x)
				continue
			}
			if x.AdmitError != nil {
				unadmitted++
			}
			if err := results.show(&x, o.explainOutdated(e, l, cli.MarkOutcomeUnknown(err))); err != nil {
				errs = append(errs, err)
			}
		}
		results.flush()
		if unadmitted > 0 && len(offers) > 1 {
			e.Note("warning: the ledger did not admit %d of these %d effects, for the reasons above; to list them, run: %s", unadmitted, len(offers),
				hint.New("list", "--state permitted"))
		}
		return e.ReportErrors(append(errs, showApprovedCalls(e, l, guarded)...))
	})
}

// fetchOffer fetches the pending effect and the statement that the approver must sign. It returns a
// nil offer if the same decision has already been recorded.
func fetchOffer(e *cli.Env, ref *cli.EffectRef, l *client.Client, results *decisionResults, approver events.Actor, decision string,
	text func(wire.Pending) string,
) (*approvalOffer, error) {
	id, err := ref.ResolveLatest(e.Ctx, l)
	if err != nil {
		return nil, err
	}
	list, err := l.Pending(e.Ctx, wire.PendingRequest{EffectID: id})
	if err != nil {
		return nil, err
	}
	if len(list.Pending) == 0 || list.Pending[0].EffectID != id {
		return nil, reportAlreadyDecided(e, l, results, id, decision)
	}
	if cause := list.Pending[0].PayloadError; cause != "" && decision == policy.DecisionApprove {
		return nil, clierr.Hint(fmt.Errorf("effect %s was not approved, because its payload cannot be shown: %s", id, cause),
			"repeat the command if the cause can be fixed; otherwise, run: %s", hint.New("deny", "%s", id))
	}
	s, err := policy.ParseStatement(text(list.Pending[0]))
	if err != nil || s.EffectID != id || s.Decision != decision || s.Approver != approver || !matchesShownDuplicate(s.Lifts.OrZero(), &list.Pending[0]) {
		return nil, clierr.Hint(fmt.Errorf("nothing was signed, because the approval statement returned by the ledger does "+
			"not match the decision made by %s", approver), "to check that this program and the node have the same "+
			"version, run %s", hint.New("ledger status", ""))
	}
	return &approvalOffer{list.Pending[0], s, describeOtherHolders(e, l, &list.Pending[0])}, nil
}

// explainOutdated adds a hint to err if the approval was refused because another effect acquired
// the business key after the statement was fetched.
func (o *approvalOffer) explainOutdated(e *cli.Env, l *client.Client, err error) error {
	if refusal, ok := errors.AsType[*wire.Error](err); !ok || refusal.Code != wire.ApprovalInvalid || o.statement.Decision != policy.DecisionApprove {
		return err
	}
	// if the lookup fails, the hint is just less specific
	list, _ := l.Pending(e.Ctx, wire.PendingRequest{EffectID: o.effect.EffectID})
	for _, x := range list.Pending {
		if unseen := slices.DeleteFunc(keyHolders(&x), o.statement.Lifts.OrZero().Names); len(unseen) > 0 {
			return clierr.Hint(err, "effect %s was not approved, because %s acquired the same business key after you were shown the statement; "+
				"only if the action must happen once more, review it again with %s; otherwise, run: %s",
				x.EffectID, display.Join(unseen), hint.New("approve", "%s", x.EffectID), hint.New("deny", "%s", x.EffectID))
		}
	}
	return err
}

// matchesShownDuplicate checks the duplicate override in `lifts`, if there is one. It reports
// whether the override refers to the earlier effects that the approver is shown as the holders of
// x's business key.
func matchesShownDuplicate(lifts events.Lifts, x *wire.Pending) bool {
	return slices.Equal(lifts.Holders, x.Lifts.OrZero().Holders) && lifts.DuplicateOf != "" && x.Duplicate != nil && x.Duplicate.EffectID == lifts.DuplicateOf ||
		lifts.DuplicateOf == "" && len(lifts.Holders) == 0
}

// printOffers shows the statements that are about to be signed.
func printOffers(p *cli.Page, all []approvalOffer, now time.Time) {
	var routine []approvalOffer
	for i := range all {
		if fitsTable(all, i) {
			routine = append(routine, all[i])
		}
	}
	if len(routine) > 0 {
		printOfferTable(p, routine, now)
	}
	for i := range all {
		if fitsTable(all, i) {
			continue
		}
		if i > 0 || len(routine) > 0 {
			p.Line("")
		}
		printDenial(p, all[i].effect.Denied, now)
		printDuplicate(p, all[i].effect.Duplicate, all[i].holders, now)
		if j := slices.IndexFunc(all[:i], all[i].sharesKey); j >= 0 && all[i].statement.Decision == policy.DecisionApprove {
			p.Field("SAME KEY", "effect "+string(all[j].effect.EffectID)+" above has the same business key, and this statement does not cover a duplicate of it")
		}
		PrintStatement(p, &all[i].statement, &all[i].effect, now)
	}
	if len(all) > 1 {
		p.Line("")
		p.Field("effects", strconv.Itoa(len(all)))
		total := events.Amounts{}
		for _, o := range all {
			for unit, amount := range o.statement.MaxCost {
				total[unit] += min(amount, math.MaxInt64-total[unit])
			}
		}
		if len(total) > 0 {
			p.Field("total", "at most "+p.Amounts(total))
		}
	}
}

func (o *approvalOffer) sharesKey(other approvalOffer) bool {
	a, b := &o.effect, &other.effect
	return a.BusinessKey != "" && a.BusinessKey == b.BusinessKey && a.Operation == b.Operation && a.EffectID != b.EffectID
}

// PrintStatement shows one statement together with the ledger's details of the effect.
func PrintStatement(p *cli.Page, s *policy.Statement, x *wire.Pending, now time.Time) {
	p.Field(s.Decision, string(s.Operation)+" "+s.Resource)
	printRequest(p, x)
	p.Field("replaces", describeReplaced(p, x))
	p.Field("business key", x.BusinessKey)
	p.Field("requested by", string(x.Principal))
	p.Field("on behalf of", x.Subject)
	for _, r := range x.References {
		p.Field(r.Field, describeReference(p, &r))
	}
	printPreview(p, x.Preview, x.Previewed, now)
	p.Field("reason", p.AllUnits().ApprovalReason(x))
	for _, call := range x.Earlier {
		p.Field("earlier call", string(call.Operation)+" "+cmp.Or(display.Fields(call.Exposed), string(call.EffectID))+", "+cli.FormatTime(call.At, now))
	}
	p.Field("approvals", describeApprovals(x.Approvals, x.Needed, x.Quorums))
	p.Field("maximum cost", p.Amounts(s.MaxCost))
	if s.Decision == policy.DecisionApprove { // the budget is irrelevant to a denial
		p.Field("budget", describeBudget(p, x.Budget))
		for _, control := range describeLifts(p, s.Lifts.OrZero(), x) {
			p.Field("lifts", control)
		}
	}
	p.Field("expires", cli.FormatTime(min(s.ExpiresAt, x.ExpiresAt), now)) // the statement has ledger time
	if s.Decision == policy.DecisionApprove && x.PermitMS > 0 {
		p.Field("once approved", "it expires unless it is sent within "+formatPermitTime(x))
	}
	p.Field("effect", string(s.EffectID))
	p.Field("binding", string(s.BindingDigest))
	p.Field("ledger", string(s.LedgerID))
	p.Field("signed by", string(s.Approver))
	for _, w := range approvalWarnings(p, s.Decision, x) {
		p.Message("WARNING", w)
	}
}

func formatPermitTime(x *wire.Pending) string {
	return words.Duration(time.Duration(x.PermitMS) * time.Millisecond)
}

// approvalWarnings returns what an approver must know before approving x: that it would not be
// sent, and which of its words can be mistaken for others. A denial has its own warning.
func approvalWarnings(p *cli.Page, decision string, x *wire.Pending) (warnings []string) {
	if decision != policy.DecisionApprove {
		return []string{describeDenial(x)}
	}
	warnings = append(guardedCallWarnings(x), rivalWarnings(p, x)...)
	if x.PayloadError != "" {
		warnings = append(warnings, "it cannot be approved, because its payload cannot be shown: "+x.PayloadError)
	}
	if d := x.Denied; d != nil {
		warnings = append(warnings, "effect "+string(d.EffectID)+" has the same business key, and was denied by "+string(d.By))
	}
	if b := x.BlockedBy; b != nil {
		cause, r := b.Message, words.AdmitRefusal(b)
		if restated := p.AllUnits().Refusal(r.Field, r.Message, r.Shortfall); restated != r.Message {
			cause = restated // the amounts name their currency
		}
		text := "an approval now would not send the effect: " + cause
		expires := ". It expires " + formatPermitTime(x) + " after an approval now, unless "
		switch b.Code {
		case wire.DuplicateEffect: // it is refused at once
		case wire.Paused:
			text += expires + "the pause is lifted by then, so it is safer to approve after the pause"
		default:
			text += expires + "the cause is fixed and its producer repeats the request by then, so it is safer to have the cause fixed first"
		}
		warnings = append(warnings, text)
	}
	request := display.Request(x, nil)
	if x.Guarded { // the arguments are JSON text, which can escape any letter
		request = x.Tool + " " + words.NewToolCall(x.Shown(), true).Text()
	}
	for _, word := range words.Lookalikes(strings.Join([]string{request, x.BusinessKey, display.Fields(x.Preview)}, " ")) {
		word += ", so it can be mistaken for another name"
		if !slices.Contains(warnings, word) {
			warnings = append(warnings, word)
		}
	}
	return warnings
}

// reportAlreadyDecided handles an attempt to approve or deny an effect that is not pending. It
// succeeds if the same decision has already been recorded, and returns an error otherwise.
func reportAlreadyDecided(e *cli.Env, l *client.Client, results *decisionResults, id events.EffectID, decision string) error {
	x, err := l.Get(e.Ctx, wire.GetRequest{EffectID: id})
	if err != nil {
		return err
	}
	denied := x.State == wire.StateRefused && x.Reason == events.ReasonApprovalDenied
	approved := x.State != wire.StateRefused && x.Permit != nil && x.Permit.Kind == events.AuthorizationApproval
	if decision == policy.DecisionDeny && denied || decision == policy.DecisionApprove && approved {
		x.Repeat = true
		return results.show(&x, nil)
	}
	refusal := wire.NewError(wire.IllegalTransition, "the effect is not waiting for approval")
	if x.State == wire.StateRefused {
		refusal = x.RefusalError()
	} else if x.Permit != nil && x.Permit.Quorums != nil {
		// The effect is still waiting for approval, but this approver is not eligible to give it.
		refusal = wire.NotEligible(*x.Permit.Quorums)
		refusal.Effect = &x
		return clierr.Hint(refusal, "ask a member of the required group to approve or deny the effect; to list the users and "+
			"their groups, run %s", hint.New("user list", ""))
	}
	refusal.Effect = &x
	return refusal
}
