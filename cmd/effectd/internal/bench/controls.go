package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Controls is the result of [RunControls]. It compares a ledger that uses business keys and limits
// with one that does not.
type Controls struct {
	Effects  int `json:"effects"` // number of effects in each ledger
	InFlight int `json:"in_flight"`
	// Ratio is the throughput of the ledger with business keys and limits, divided by the
	// throughput of the ledger without them.
	Ratio   float64     `json:"ratio"`
	With    ControlsRun `json:"with_controls"`
	Without ControlsRun `json:"without_controls"`
}

// A ControlsRun contains the measurements of one ledger.
type ControlsRun struct {
	EffectsPerS       float64   `json:"effects_per_s"`
	SettledMS         Quantiles `json:"settled_ms"`
	PeakResidentBytes int64     `json:"peak_resident_bytes"` // peak RSS of the node
}

// defaultControlsEffects is the default number of effects in each ledger.
const defaultControlsEffects = 20_000

// invoiceContract is [contract] with an additional exposed field, "invoice".
var invoiceContract = strings.NewReplacer("memo: {type: string}", "invoice: {type: string}",
	"exposes: [account, amount]", "exposes: [account, amount, invoice]").Replace(contract)

// RunControls measures the cost of business keys and limits. It runs two ledgers, each in a child
// process, and grows both to o.Effects effects. They take turns, each adding a tenth of the effects
// at a time.
//
// Both ledgers receive the same requests, and every request has a new invoice and a new account.
// Only one of the ledgers uses the invoice as a business key and enforces a limit on each account.
//
// The last ratio was 0.86.
func RunControls(ctx context.Context, o GrowthOptions) (result Controls, err error) {
	o.Effects, o.InFlight = cmp.Or(o.Effects, defaultControlsEffects), cmp.Or(o.InFlight, defaultGrowthInFlight)
	err = o.withScratchDir(func(dir string) (err error) {
		without := o.newRun(&ledgerPipeline{data: filepath.Join(dir, "without"), contract: invoiceContract + keepTrying})
		with := o.newRun(&ledgerPipeline{data: filepath.Join(dir, "with"),
			contract: invoiceContract + keepTrying + `unique: {key: "invoice/${payload.invoice}", within: 30d}` + "\n",
			limits:   []events.TaskLimit{{Unit: "usd_cents", Max: chargeAmount, Window: "24h", Per: events.PerResource}}})
		with.distinct, without.distinct = true, true
		result, err = compareControls(ctx, with, without)
		return errors.Join(err, with.close(ctx), without.close(ctx))
	})
	return result, err
}

func compareControls(ctx context.Context, with, without *growthRun) (out Controls, err error) {
	runs := [2]*growthRun{with, without}
	for _, g := range runs {
		if err := g.open(ctx); err != nil {
			return out, err
		}
		// checkControls later submits a duplicate of this first effect.
		if _, err := g.settleWithWorkers(ctx, 1, "first", 1); err != nil {
			return out, err
		}
	}
	var samples [2]sample
	for n := range tenths {
		with.Progress(fmt.Sprintf("%d effects", with.Effects/tenths*(n+1)), n, tenths)
		for turn := range runs {
			// Use the order A B B A, so that a steady drift in machine speed cancels out.
			i := (n + turn) % len(runs)
			s, err := runs[i].settleEffects(ctx, fmt.Sprint("tenth-", n), with.Effects/tenths)
			if err != nil {
				return out, err
			}
			samples[i].add(s)
		}
	}
	for i, run := range []*ControlsRun{&out.With, &out.Without} {
		run.EffectsPerS, run.SettledMS = rate(samples[i].within, samples[i].elapsed), computeQuantiles(samples[i].latencies)
		if run.PeakResidentBytes, err = runs[i].process.Peak(); err != nil {
			return out, err
		}
	}
	out.Effects, out.InFlight, out.Ratio = samples[0].all, with.InFlight, roundedRatio(out.With.EffectsPerS, out.Without.EffectsPerS, 3)
	return out, with.checkControls(ctx)
}

// checkControls verifies that the business key and the account limit from the ledger's first effect
// are still enforced. In a large run, that effect's records have long been evicted from memory.
func (g *growthRun) checkControls(ctx context.Context) error {
	first := workload{name: "first"}.newRequest(0, 0)
	account, invoice := uniqueAccountAndInvoice(*first.RunID, *first.CausalID)
	for code, payload := range map[wire.Code]events.Raw{
		wire.DuplicateEffect: invoicePayload("another", invoice), wire.LimitExceeded: invoicePayload(account, "another"),
	} {
		request := workload{name: string(code)}.newRequest(0, 0)
		request.Payload = payload
		var refusal *wire.Error
		if _, err := g.producers[0].Submit(ctx, request); !errors.As(err, &refusal) || refusal.Code != code {
			return errors.Join(fmt.Errorf("%w: expected %s", errUnexpectedReply, code), err)
		}
	}
	return nil
}

// uniqueAccountAndInvoice returns an account name and an invoice name that are unique to a step.
// The names are derived from a hash, so they are inserted in random key order, which is the worst
// case for the projection.
func uniqueAccountAndInvoice(run events.RunID, step events.CausalID) (account, invoice string) {
	digest := string(events.DigestBytes([]byte(string(run) + " " + string(step))))
	return "acct-" + digest[:16], "INV-" + digest[16:32]
}

func invoicePayload(account, invoice string) events.Raw {
	return fmt.Appendf(nil, `{"account":%q,"amount":%d,"invoice":%q}`, account, chargeAmount, invoice)
}
