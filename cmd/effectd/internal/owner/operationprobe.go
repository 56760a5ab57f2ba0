package owner

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/probe"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// secretSource holds the flags that specify where to find the secrets that an operation file uses.
// It is embedded in commands that run without a node.
type secretSource struct {
	Secrets string `placeholder:"DIR" type:"existingdir" help:"Directory that contains one file per secret. It is used for secrets that are not set in the environment."`
	Data    string `env:"EFFECTD_DATA" placeholder:"DIR" help:"Data directory to read secrets from (default: the data directory that contains the operation file)."`
}

// dir returns the secrets directory for an operation file, or "" if there is none.
func (s secretSource) dir(file string) string {
	switch parent, err := filepath.Abs(filepath.Dir(file)); {
	case s.Secrets != "":
		return s.Secrets
	case s.Data != "":
		return filepath.Join(s.Data, "secrets")
	case err == nil && filepath.Base(parent) == "operations":
		return filepath.Join(filepath.Dir(parent), "secrets")
	}
	return ""
}

func (s secretSource) newLookupFunc(file string) func(name string) (string, bool) {
	return func(name string) (string, bool) {
		value, err := home.Secret(s.dir(file), name)
		return value, err == nil
	}
}

// standaloneEffect holds the command-line arguments that describe an effect for commands that do
// not use a ledger, such as `operation render` and `operation probe`.
type standaloneEffect struct {
	File         string `arg:"" type:"existingfile" help:"Operation file."`
	Payload      string `required:"" placeholder:"JSON|@FILE" help:"Payload of the effect."`
	Precondition string `placeholder:"JSON|@FILE" help:"Precondition, if the operation supports one."`
	References   string `placeholder:"JSON|@FILE" help:"Recorded values of any earlier effects referenced in the payload, in the form {\"MEMBER\": {\"provider_ref\": \"…\"}}."`
}

func (s *standaloneEffect) load(e *cli.Env) (c *operation.Contract, references events.References, err error) {
	source, err := os.ReadFile(s.File)
	if err != nil {
		return nil, nil, err
	}
	if c, err = operation.Propose(s.File, source); err != nil || s.References == "" {
		return c, nil, err
	}
	raw, err := e.ReadJSON("references", s.References)
	if err != nil {
		return nil, nil, err
	}
	if err := json.Unmarshal(raw, &references, json.RejectUnknownMembers(true)); err != nil {
		return nil, nil, clierr.Usage(`--references must have the form {"MEMBER": {"provider_ref": "…", "result": …}}`, "")
	}
	return c, references, nil
}

// parseInput parses the given payload and the `--precondition` flag. flag is the name of the flag
// that supplied the payload, and is used in error messages.
func (s *standaloneEffect) parseInput(e *cli.Env, c *operation.Contract, references events.References, flag, payload string) (in operation.Input, err error) {
	raw, err := e.ReadJSON(flag, payload)
	if err != nil {
		return in, err
	}
	if in, err = probe.NewInput(c, raw, references); err != nil {
		return in, fmt.Errorf("%s, --%s: %w", s.File, flag, err)
	}
	if s.Precondition != "" {
		in.Precondition, err = e.ReadJSON("precondition", s.Precondition)
	}
	return in, err
}

// operationRenderCmd prints the request that an effect would send to its service.
type operationRenderCmd struct {
	standaloneEffect
	// Data is unused, because `render` does not read any secrets. The flag exists only so that
	// `render` accepts the same arguments as `probe`.
	Data string `hidden:""`
}

// Run implements the command.
func (c *operationRenderCmd) Run(e *cli.Env) error {
	contract, references, err := c.load(e)
	if err != nil {
		return err
	}
	if references == nil {
		references = events.References{}
		for _, field := range contract.ReferenceFields() {
			references[field] = events.Reference{ProviderRef: "PROVIDER_REF"}
		}
	}
	in, err := c.parseInput(e, contract, references, "payload", c.Payload)
	if err != nil {
		return err
	}
	if p := contract.Precondition; in.Precondition == nil && p != nil && p.Required {
		in.Precondition = contract.SamplePrecondition("PRECONDITION")
	}
	request, err := probe.Render(contract, probe.WithNewKey(in))
	if err != nil {
		return fmt.Errorf("%s: %w", c.File, err)
	}
	e.Show(request, func(*cli.Page) { e.Printf("%s", request) })
	return nil
}

// operationProbeCmd tests whether a service really provides the guarantees declared in an operation
// file.
type operationProbeCmd struct {
	standaloneEffect
	secretSource
	OtherPayload string        `placeholder:"JSON|@FILE" help:"A second valid payload, used to test what happens when an idempotency key is reused with different content."`
	Wait         time.Duration `default:"10s" help:"How long to wait for the operation's query to find the effect at the service (default: ${default})."`
	Yes          bool          `help:"Allow the probe to send real requests. The service will execute them, so use its sandbox."`
}

// Run implements the command. The exit code is 1 if the service violates a guarantee.
func (c *operationProbeCmd) Run(e *cli.Env) error {
	if !c.Yes {
		return clierr.Usage(fmt.Sprintf("nothing was sent: a probe sends up to %d real requests to the service configured in "+
			"%s, and the service will execute them", probe.MaxSends, c.File),
			"make sure that the operation file points to the service's sandbox, then add --yes")
	}
	o, err := c.buildOptions(e)
	if err != nil {
		return err
	}
	report, err := probe.Run(e.Ctx, o)
	if err != nil {
		return err
	}
	e.Show(report, func(p *cli.Page) {
		for _, r := range report.Promises {
			p.Line(fmt.Sprintf("%-20s  %-14s  %s", r.Promise, r.Verdict, r.Detail))
		}
		if len(report.Promises) == 0 {
			p.Line("The file does not declare an idempotency guarantee, a precondition or a query, so there is nothing to " +
				"test. Nothing was sent.")
		}
	})
	if report.IsInconclusive() {
		e.Note("warning: no guarantee could be tested, so this probe proves nothing")
	}
	if report.IsBroken() {
		return cli.ExitRefused
	}
	return nil
}

func (c *operationProbeCmd) buildOptions(e *cli.Env) (o probe.Options, err error) {
	contract, references, err := c.load(e)
	if err != nil {
		return o, err
	}
	o = probe.Options{Contract: contract, Wait: c.Wait}
	if o.Input, err = c.parseInput(e, contract, references, "payload", c.Payload); err != nil {
		return o, err
	}
	if c.OtherPayload != "" {
		other, err := c.parseInput(e, contract, references, "other-payload", c.OtherPayload)
		if err != nil {
			return o, err
		}
		o.Other = &other
	}
	secrets := operation.Held{}
	for _, name := range contract.OutgoingSecrets() {
		if secrets[name], err = home.Secret(c.dir(c.File), name); err != nil {
			return o, clierr.Hint(fmt.Errorf("cannot read secret %s: %w", name, err), "set the secret as an environment variable, "+
				"or pass --secrets DIR; nothing was sent")
		}
	}
	if faults := contract.CheckSecrets(secrets.Value); faults != nil {
		return o, faults
	}
	o.Input.Secret = secrets.Value
	adapter := dispatcher.NewHTTP(time.Now)
	o.Do = func(ctx context.Context, call operation.Call) (operation.Response, error) {
		return adapter.Ask(ctx, call, time.Now().Add(contract.Timeout))
	}
	return o, nil
}
