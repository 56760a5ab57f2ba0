package auditor

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events/wire"
)

// signatureCheckFlags holds the flags that `verify` uses to check signed heads and passports.
type signatureCheckFlags struct {
	Passport string `placeholder:"FILE" type:"existingfile" help:"Verify this receipt or passport instead of a log. Only --key is needed."`
	Head     string `placeholder:"FILE|latest" help:"Also verify the log against a signed head. Specify a file that contains the head, such as a witness's state file, or \"latest\" for the most recently published head."`
	Key      string `placeholder:"KEY" help:"The ledger's public key, as printed by \"effectd keys\" (default: the key in the data directory)."`
}

func printPassportReport(out *cli.Page, p *wire.Passport, r *audit.Report) {
	out.Row("RULE", "CHECKED", "RESULT")
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			out.Row(rule.Title(), words.Number(rule.Checked), describeRuleResult(rule))
		}
	}
	out.Line("")
	if r.First != nil {
		out.Line("First violation: " + display.Finding(r.First))
		return
	}
	last := p.Proof.Events[len(p.Proof.Events)-1]
	if p.Proof.Complete {
		out.Line(fmt.Sprintf("Effect %s: the ledger signed %s, up to position %s. Verifying budgets and policy decisions requires "+
			"the whole log.", p.Proof.EffectID, words.Count(r.Events, "event", "events"), last.Position))
		out.Line("A passport covers one attempt. It does not show whether the step has another attempt, or what became of that.")
		return
	}
	out.Line(fmt.Sprintf("Effect %s was admitted at position %s, and the proof is signed by the ledger.", p.Proof.EffectID, last.Position))
}

// passportFile returns the path of the passport or receipt given by --passport or --export, or ""
// if there is none.
func (c *VerifyCmd) passportFile() string {
	if c.Passport == "" && c.Export != "" && verify.IsPassport(c.Export) {
		return c.Export
	}
	return c.Passport
}

func (c *VerifyCmd) checkPassport(e *cli.Env, file string) error {
	keys, err := verify.Keys(c.Key, c.Resolver())
	if err != nil {
		return err
	}
	passport, report, err := verify.Passport(file, keys)
	if err != nil {
		return err
	}
	e.Show(report, func(out *cli.Page) { printPassportReport(out, passport, &report) })
	if report.First != nil {
		return cli.ExitRefused
	}
	return nil
}
