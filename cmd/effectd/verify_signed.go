package main

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

// signedFlags are the flags for signed heads and passports.
type signedFlags struct {
	Passport string `placeholder:"FILE" type:"existingfile" help:"Check this receipt or passport instead of a log: it needs nothing but --key."`
	Head     string `placeholder:"FILE|latest" help:"Hold the log against this signed head too, such as the state of a witness, or against the last one that was published."`
	Key      string `placeholder:"KEY" help:"The ledger's public key, from its owner: effectd keys (default: that of the data directory)."`
}

// latest is the value of --head that selects the last head that the ledger published.
const latest = "latest"

func passportReport(out *page, p *wire.Passport, r *audit.Report) {
	out.row("RULE", "CHECKED", "RESULT")
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			out.row(rule.Name, number(rule.Checked), ruleWords(rule))
		}
	}
	out.line("")
	if r.First != nil {
		out.line("First violation: " + display.Finding(r.First))
		return
	}
	last := p.Proof.Events[len(p.Proof.Events)-1]
	if p.Proof.Complete {
		out.line(fmt.Sprintf("Effect %s: %s up to %s, as the ledger signed. Budgets and policy are for the whole log to show.", p.Proof.EffectID, count(r.Events, "event", "events"), last.Position))
		return
	}
	out.line(fmt.Sprintf("Effect %s was admitted at %s, as the ledger signed.", p.Proof.EffectID, last.Position))
}

// passportFile returns the passport or receipt that --passport or --export specifies, or "".
func (c *verifyCmd) passportFile() string {
	if c.Passport == "" && c.Export != "" && verify.IsPassport(c.Export) {
		return c.Export
	}
	return c.Passport
}

func (c *verifyCmd) checkPassport(e *env, file string) error {
	keys, err := verify.Keys(c.Key, c.resolver())
	if err != nil {
		return err
	}
	passport, report, err := verify.Passport(file, keys)
	if err != nil {
		return err
	}
	e.show(report, func(out *page) { passportReport(out, passport, &report) })
	if report.First != nil {
		return exitRefused
	}
	return nil
}

// head returns the signed head that the log must contain. Its size is 0 if no flag specifies one.
func (c *verifyCmd) head(e *env, flag string) (head checkpoint.Head, err error) {
	if c.Head == "" {
		return head, nil
	}
	keys, err := verify.Keys(c.Key, c.resolver())
	if err != nil {
		return head, err
	}
	var signed wire.Consistency
	if c.Head == latest {
		signed, err = verify.LatestHead(e.ctx, c.resolver(), c.Anchor)
	} else {
		signed, err = verify.ReadHead(e.path(c.Head))
	}
	if err == nil {
		head, err = verify.OpenHead(signed, keys)
	}
	if err != nil {
		return head, fmt.Errorf("%s: %w", flag, err)
	}
	return head, nil
}
