package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// checkBusinessKeys compares the business key of each contract with the keys that earlier versions
// of the same operation use, and returns the resulting warnings, grouped by file. It looks for
// earlier versions both in `contracts` and in the ledger.
func (e *env) checkBusinessKeys(data string, contracts []*operation.Contract) map[string][]operation.Doubt {
	known, err := datadir.Versions(e.ctx, data, contracts)
	if err != nil {
		e.note("warning: %s", sanitize(err.Error()))
	}
	for _, c := range contracts {
		known = append(known, datadir.VersionOf(c))
	}
	warnings := map[string][]operation.Doubt{}
	for _, c := range contracts {
		warnings[c.File] = datadir.KeyWarnings(c, known)
	}
	return warnings
}

// printBusinessKeyWarnings prints the result of [env.checkBusinessKeys].
func (e *env) printBusinessKeyWarnings(data string, contracts []*operation.Contract) {
	warnings := e.checkBusinessKeys(data, contracts)
	for _, c := range contracts {
		for _, w := range warnings[c.File] {
			e.note("warning: %s", sanitize(fmt.Sprintf("%s:%d:%d: %s: %s; %s", c.File, w.Line, w.Column, w.Key, w.Says, w.Next)))
		}
	}
}

// checkBusinessKeys returns warnings about the business keys of the files being checked, grouped by
// file. It compares each file with earlier versions of the same operation, which it looks for in
// the other files on the command line, in neighboring files and in the ledger.
func (c *operationCheckCmd) checkBusinessKeys(e *env) map[string][]operation.Doubt {
	var contracts []*operation.Contract
	read := func(file string) {
		if source, err := os.ReadFile(file); err == nil {
			if k, err := operation.Propose(file, source); err == nil {
				contracts = append(contracts, k)
			}
		}
	}
	for _, file := range c.Files {
		read(file)
	}
	if !slices.ContainsFunc(contracts, func(k *operation.Contract) bool { return k.Version > 1 }) {
		return nil
	}
	data := c.Data
	if dir, err := filepath.Abs(filepath.Dir(c.Files[0])); err == nil && filepath.Base(dir) == "operations" {
		data = cmp.Or(data, filepath.Dir(dir))
		// cannot fail, because the pattern is valid
		neighbors, _ := filepath.Glob(filepath.Join(dir, "*.y*ml"))
		for _, file := range neighbors {
			read(file)
		}
	}
	return e.checkBusinessKeys(cmp.Or(data, defaultDataDir), contracts)
}

// printDuplicate shows an approver the earlier effect that has the same business key.
func printDuplicate(p *page, d *wire.Duplicate, now time.Time) {
	if d == nil {
		return
	}
	if d.Unsettled {
		p.field("UNSETTLED", "an earlier effect with this business key has no final outcome yet, and may still take effect")
	}
	state := string(d.State)
	if d.Collected {
		state = "no longer stored"
	} else if d.Effect != nil {
		state = describeState(d.Effect)
	}
	p.field("duplicate of", string(d.EffectID)+", "+state+", requested by "+string(d.Principal))
	if x := d.Effect; x != nil {
		p.field("earlier request", display.Fields(d.Exposed))
		p.field("earlier cost", formatAmounts(x.Cost))
		p.field("earlier reference", x.ProviderRef)
		p.field("earlier time", formatTime(x.CreatedAt, now))
	}
	if d.Others > 0 {
		p.field("also held by", formatCount(d.Others, "other effect", "other effects"))
	}
}

// printRefusal shows the effect's business key and the policies that refused the effect. It omits
// the reason for the refusal, which the state field already shows.
func printRefusal(p *page, x *wire.Effect) {
	if r := x.Refusal; r != nil && len(r.Policies) > 0 {
		p.field("refused by", strings.Join(r.Policies, ", "))
	}
	p.field("business key", x.BusinessKey)
	p.field("duplicate of", string(x.DuplicateOf))
}

// duplicateHint returns the hint for an effect that was refused as a duplicate, or "" for any other
// effect.
func duplicateHint(x *wire.Effect) string {
	switch {
	case x.Reason != events.ReasonDuplicate:
		return ""
	case x.DuplicateOf != "":
		return "this effect was not sent, because the same action was already requested; to see the outcome of the earlier effect, run: effectd get " + shellQuote(string(x.DuplicateOf))
	}
	return "this effect was not sent, because the same action was already requested; an operator can find the earlier effect by running: effectd get " + shellQuote(string(x.EffectID))
}

// explainDuplicate adds a hint to a `duplicate_effect` error if the original effect failed but
// still incurred a cost. The hint is needed because such an effect never releases its business key.
func (e *env) explainDuplicate(err error) error {
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != wire.DuplicateEffect || refusal.Effect == nil || refusal.Effect.DuplicateOf == "" || e.ledger == nil {
		return err
	}
	// Ignore the error, because a failed lookup only results in a less specific hint.
	first, _ := e.ledger.Get(e.ctx, wire.GetRequest{EffectID: refusal.Effect.DuplicateOf})
	if !isFailureWithCost(&first) {
		return err
	}
	return clierr.Hint(err, "this effect was not sent, because an earlier effect holds its business key permanently. That effect failed but incurred a cost "+
		"(see effectd get %s). To repeat the action, create a new version of the operation with \"duplicate: approval\" in its \"unique\" section. "+
		"Then submit the action with a new --step and have it approved", first.EffectID)
}

// isFailureWithCost reports whether an effect failed but still incurred a cost. It returns false if
// other evidence contradicts the failure.
func isFailureWithCost(x *wire.Effect) bool {
	if x.Outcome != events.OutcomeFailed || isContradicted(x) {
		return false
	}
	for unit, amount := range x.Cost {
		if unit != operation.EffectsUnit && amount > 0 {
			return true
		}
	}
	return false
}
