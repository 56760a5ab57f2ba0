package effects

import (
	"cmp"
	"errors"
	"path/filepath"
	"strconv"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A batchSettler settles many unknown effects after one confirmation.
type batchSettler struct {
	env    *cli.Env
	ledger *client.Client
	who    connect.Identity
	status wire.Status
}

func (s *batchSettler) operator() events.Actor { return events.ActorOf(s.who.Tenant, s.who.Principal) }

// confirm is like [cli.Env.Confirm], but shows the batch even with --yes and --json.
func (s *batchSettler) confirm(yes bool, show func(*cli.Page)) error {
	return s.env.RequireYes(yes, "Record these outcomes?", "nothing was settled", show)
}

// settle settles an effect unless it has changed since the review. A refusal concerns only that
// effect, whereas an error must end the batch.
func (s *batchSettler) settle(review match.Review, r wire.SettleRequest, isSigned bool) (refusal *wire.Error, _ error) {
	x, err := s.ledger.Get(s.env.Ctx, wire.GetRequest{EffectID: review.ID})
	if err != nil {
		return nil, err
	}
	if !isAsReviewed(&x, review) {
		return wire.StaleReview(), nil
	}
	r.EffectID, r.UnchangedSince = review.ID, review.Position.String()
	if isSigned {
		statement := policy.NewSettlement(s.status.LedgerID, s.operator(), events.InstantOf(s.env.Now()), &x, r)
		signed, err := s.who.Sign(statement.Text())
		if err != nil {
			return nil, err
		}
		r.Statement, r.Signature, r.PublicKey = signed.Statement, signed.Signature, signed.PublicKey
	}
	_, err = s.ledger.Settle(s.env.Ctx, r)
	if needsProviderRef(err) {
		return wire.FieldError(wire.InvalidRequest, "provider_ref", "a return can find the effect only by the service's ID, so settle it alone, with --provider-ref"), nil
	}
	if errors.As(err, &refusal) && cli.ExitCodeForRefusal(&wire.Error{Code: refusal.Code}) == cli.ExitRefused {
		return refusal, nil
	}
	return nil, cli.MarkOutcomeUnknown(err)
}

func isAsReviewed(x *wire.Effect, review match.Review) bool {
	return x.State == wire.StateUnknown && x.UpdatedAt == review.UpdatedAt
}

func (s *batchSettler) noteInterruption(settled int, err error) error {
	s.env.Note("stopped after %s; to continue, run the same command again", words.Count(settled, "settlement", "settlements"))
	return err
}

func citeFile(f *table.File) string { return filepath.Base(f.Name) + " " + f.Digest }

func citeLine(line int) string { return "line " + strconv.Itoa(line) }

// batchTotals describes a batch to the operator who confirms it.
type batchTotals struct {
	count       int
	sum         events.Amounts
	first, last events.Instant
}

func (t *batchTotals) add(amounts events.Amounts, sent events.Instant) {
	t.count++
	if t.sum == nil {
		t.sum = events.Amounts{}
	}
	view.AddAmounts(t.sum, amounts)
	t.first, t.last = min(cmp.Or(t.first, sent), sent), max(t.last, sent)
}

func (t *batchTotals) print(p *cli.Page, outcome events.Outcome) {
	p.Field("settles", words.Count(t.count, "unknown effect", "unknown effects")+" as "+string(outcome))
	p.Field("sum", p.Amounts(t.sum))
	p.Field("sent", display.Time(t.first)+" to "+display.Time(t.last))
}
