package lab

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/chaos"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// ChaosCmd tests a contract under injected faults, on a temporary ledger.
type ChaosCmd struct {
	Contract     string `placeholder:"FILE" type:"existingfile" help:"Operation file to test (default: a built-in payment service). The test sends about 40 effects to the operation's service, so use a sandbox."`
	Payload      string `placeholder:"JSON" help:"With --contract: payload of each effect, as JSON or @FILE."`
	Precondition string `placeholder:"JSON" help:"With --contract: precondition of each effect, as JSON or @FILE."`
	Secrets      string `placeholder:"DIR" type:"existingdir" help:"Directory that contains one file per secret. It is used for secrets that are not set in the environment."`
	Out          string `placeholder:"FILE" type:"path" help:"Write the signed report to this file."`
	SignWith     string `placeholder:"FILE" type:"existingfile" help:"File that contains the nkey seed used to sign the report (default: a key generated for this run)."`
	Check        string `placeholder:"FILE" type:"existingfile" help:"Verify an existing report's signature and print the report, without running any tests."`
	Keep         bool   `help:"Keep the temporary directory and print its path."`
}

// Run implements the command.
func (c *ChaosCmd) Run(e *cli.Env) error {
	if c.Check != "" {
		return c.checkReport(e)
	}
	o, err := c.buildOptions(e)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "effectd-chaos-")
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	o.Dir = dir
	report, signed, err := c.runTrials(e, o)
	if c.Keep {
		e.Note("The temporary ledger is in %s.", dir)
	} else {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		return err
	}
	return showChaosReport(e, &report, signed)
}

// runTrials runs the trials and writes the signed report.
func (c *ChaosCmd) runTrials(e *cli.Env, o chaos.Options) (chaos.Report, chaos.Signed, error) {
	steps := newStepBar(e.Err)
	o.Progress = steps.setStep
	report, err := chaos.Run(e.Ctx, o)
	steps.close()
	if err != nil {
		return report, chaos.Signed{}, err
	}
	key := cmp.Or(c.SignWith, filepath.Join(o.Dir, "data", "keys", string(events.RoleOperator)+".nk"))
	signed, err := signReport(report, key)
	if err == nil && c.Out != "" {
		err = writeReport(signed, c.Out)
	}
	return report, signed, err
}

func signReport(r chaos.Report, keyFile string) (chaos.Signed, error) {
	key, err := client.ReadKey(keyFile)
	if err != nil {
		return chaos.Signed{}, err
	}
	defer key.Wipe() // Wiping the key also wipes the seed.
	seed, err := key.Seed()
	if err != nil {
		return chaos.Signed{}, fmt.Errorf("sign report: %w", err)
	}
	return chaos.Sign(r, seed)
}

func writeReport(s chaos.Signed, file string) error {
	text, err := json.Marshal(s, cli.SingleLineJSON)
	if err == nil {
		err = os.WriteFile(file, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

// buildOptions builds the chaos options from the flags.
func (c *ChaosCmd) buildOptions(e *cli.Env) (o chaos.Options, err error) {
	if o.Program, err = os.Executable(); err != nil {
		return o, fmt.Errorf("chaos: %w", err)
	}
	o.Secrets, o.Version, o.Now = c.Secrets, site.Version, e.Now
	if c.Contract != "" {
		text, err := home.ReadText(c.Contract)
		if err != nil {
			return o, fmt.Errorf("read contract: %w", err)
		}
		o.Contract, o.File = string(text), filepath.Base(c.Contract)
	}
	if c.Payload != "" {
		if o.Payload, err = e.ReadJSON("payload", c.Payload); err != nil {
			return o, err
		}
	}
	if c.Precondition != "" {
		if o.Precondition, err = e.ReadJSON("precondition", c.Precondition); err != nil {
			return o, err
		}
	}
	if err := o.Validate(); err != nil {
		return o, clierr.Usage(err.Error(), "effectd chaos --help")
	}
	return o, nil
}

// checkReport verifies a signed report and shows it.
func (c *ChaosCmd) checkReport(e *cli.Env) error {
	text, err := home.ReadText(c.Check)
	if err != nil {
		return fmt.Errorf("read report: %w", err)
	}
	var signed chaos.Signed
	if err := json.Unmarshal(text, &signed, json.RejectUnknownMembers(true)); err != nil {
		return fmt.Errorf("parse report: %w", err)
	}
	report, err := signed.Open()
	if err != nil {
		return fmt.Errorf("verify report: %w", err)
	}
	return showChaosReport(e, &report, signed)
}

// showChaosReport prints the report, or the signed report if --json is set. It returns an error if
// any trial failed.
func showChaosReport(e *cli.Env, r *chaos.Report, s chaos.Signed) error {
	e.Show(s, func(p *cli.Page) { PrintChaosReport(p, r, s.PublicKey) })
	if !r.Passed() {
		return cli.ExitRefused
	}
	return nil
}

// PrintChaosReport shows each injected fault and its result.
func PrintChaosReport(p *cli.Page, r *chaos.Report, signer string) {
	p.Row("BOUNDARY", "FAULT", "FINAL STATE", "SENDS", "SERVED", "VERDICT")
	for i := range r.Tried {
		t := &r.Tried[i]
		p.Row(string(t.Boundary), string(t.Fault), describeFinalState(t), strconv.Itoa(t.Sends), strconv.Itoa(t.Served), describeVerdict(t))
	}
	p.Line("")
	p.Field("operation", string(r.Operation)+", service "+r.Service)
	p.Field("boundaries tried", fmt.Sprintf("%d, with %s", r.Boundaries, words.Count(r.Struck, "fault", "faults")))
	p.Field("not reached", strconv.Itoa(r.NotReached))
	p.Field("sent twice", strconv.Itoa(r.SentTwice))
	p.Field("lost", strconv.Itoa(r.Lost))
	p.Field("misjudged", strconv.Itoa(r.Misjudged))
	p.Field("unknown", fmt.Sprintf("%d (their budget stays reserved, because no outcome has been proven)", r.Unknown))
	p.Field("reconciled", fmt.Sprintf("%d (their outcomes were proven by querying the service)", r.Reconciled))
	p.Field("budget leaked", cmp.Or(p.Amounts(r.Leaked), "0"))
	p.Field("log", fmt.Sprintf("%s audited, %s", words.Count(r.Entries, "entry", "entries"), words.Count(r.Violations, "violation", "violations")))
	if r.First != nil {
		p.Field("first violation", display.Finding(r.First))
	}
	for _, line := range r.NotTried {
		p.Field("not tried", line)
	}
	p.Field("signed by", signer)
}

func describeFinalState(t *chaos.Tried) string {
	words := string(t.State)
	switch {
	case t.Outcome != "":
		words += ": " + string(t.Outcome)
	case t.Reason != "":
		words += ": " + string(t.Reason)
	}
	if t.Reconciled {
		words += " (reconciled)"
	}
	return words
}

func describeVerdict(t *chaos.Tried) string {
	switch {
	case t.Error != "":
		return string(t.Verdict) + ": " + t.Error
	case !t.Reached:
		return string(t.Verdict) + ", the fault injection point was not reached"
	}
	return string(t.Verdict)
}
