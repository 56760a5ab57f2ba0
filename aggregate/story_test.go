package aggregate_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// TestDataDrivenScenarios runs the data-driven scenarios in testdata/stories. Each command prints
// the events that it emitted and, if it was refused, the reason. The commands "effect", "task" and
// "run" print the current state of the named object.
func TestDataDrivenScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		s := &scenarioRunner{World: rehearsal.New(), names: map[string]events.EffectID{}, t: t}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.d = d
			out := s.runDirective()
			for _, fault := range s.State.Check() {
				t.Fatalf("%s: after %s: %v", d.Pos, d.Cmd, fault)
			}
			return out
		})
	})
}

// A scenarioRunner runs a test script against an in-memory ledger. It lets the script refer to
// effects by name instead of by ID.
type scenarioRunner struct {
	*rehearsal.World
	names map[string]events.EffectID
	last  aggregate.Report
	d     *datadriven.TestData
	t     *testing.T
}

func (s *scenarioRunner) runDirective() string {
	switch s.d.Cmd {
	case "tick":
		wait, err := time.ParseDuration(s.nameArg())
		if err != nil {
			s.t.Fatal(err)
		}
		s.Tick(wait)
		return "now " + formatSinceStart(s.At)
	case "until": // run the next command exactly when the effect expires
		s.At = s.mustGetEffect().ExpiresAt() - events.Instant(time.Millisecond)
		return "now " + formatSinceStart(s.At)
	case "effect":
		return s.showEffect()
	case "task":
		return s.showTask()
	case "run":
		return s.showRun()
	}
	return s.formatDecision(s.Do(s.parseCommand()))
}

// parseCommand parses the current directive.
func (s *scenarioRunner) parseCommand() aggregate.Command {
	for _, read := range []func() aggregate.Command{s.parseProducerCommand, s.parseApproverCommand, s.parseDispatcherCommand, s.parseOperatorCommand, s.parseOwnerCommand} {
		if c := read(); c != nil {
			return c
		}
	}
	s.t.Fatalf("%s: no command %q", s.d.Pos, s.d.Cmd)
	return nil
}

func (s *scenarioRunner) parseProducerCommand() aggregate.Command {
	switch s.d.Cmd {
	case "prepare", "submit":
		return s.parsePrepareCommand(s.d.Cmd == "submit")
	case "admit":
		cmd := s.Admit(s.callerArg(rehearsal.Producer), s.effectID())
		s.scanOptionalArg("service", &cmd.Request.Service)
		s.scanOptionalArg("session", &cmd.Request.Session)
		if s.hasArg("other-digest") {
			cmd.Request.BindingDigest = events.ZeroDigest
		}
		return cmd
	case "withdraw":
		return aggregate.Withdraw{Caller: s.callerArg(rehearsal.Producer), EffectID: s.effectID()}
	case "cancel-run":
		return aggregate.CancelRun{Caller: s.callerArg(rehearsal.Producer), RunID: events.RunID(s.nameArg())}
	case "finish-run":
		return aggregate.FinishRun{Caller: s.callerArg(rehearsal.Producer), RunID: events.RunID(s.nameArg()), Outcome: events.RunOutcome(s.stringArg("outcome", ""))}
	}
	return nil
}

func (s *scenarioRunner) parsePrepareCommand(admit bool) aggregate.Command {
	account, amount := s.stringArg("account", "a"), s.stringArg("amount", "100")
	name := s.nameArg()
	r := wire.PrepareRequest{TaskID: events.TaskID(s.stringArg("task", "t")), Operation: events.OperationName(s.stringArg("op", "charge")),
		Payload: events.Raw(fmt.Sprintf(`{"account":%q,"amount":%s}`, account, amount)), Version: s.intArg("version", 0),
		SealedContext: rehearsal.Sealed(events.RunID(s.stringArg("run", "run")), events.CausalID(s.stringArg("causal", name)))}
	if wait := s.stringArg("expires", ""); wait != "" {
		r.ExpiresAt = rehearsal.Start.Add(s.parseDuration(wait)).String()
	}
	if s.hasArg("max_cost") {
		r.MaxCost = events.Amounts{"usd_cents": s.intArg("max_cost", 0)}
	}
	s.scanOptionalArg("service", &r.Service)
	cmd := rehearsal.PrepareAs(s.callerArg(rehearsal.Producer), r)
	cmd.Admit = admit
	return cmd
}

func (s *scenarioRunner) parseApproverCommand() aggregate.Command {
	tamper := func(statement map[string]any) {
		if field := s.stringArg("tamper", ""); field != "" {
			statement[field] = map[string]any{"max_cost": events.Amounts{"usd_cents": 1}, "v": 2, "expires_at": s.At, "issued_at": s.At.Add(time.Hour)}[field]
			if statement[field] == nil {
				statement[field] = "other"
			}
		}
	}
	c := s.callerArg(rehearsal.Approver)
	switch s.d.Cmd {
	case "approve":
		cmd := aggregate.Approve{Caller: c, EffectID: s.effectID(), Signed: s.Signed(c, s.effectID(), s.stringArg("decision", "approve"), tamper)}
		if s.hasArg("again") { // resend the previously signed statement
			p := s.mustGetEffect().Permit
			cmd.Signed.Statement, cmd.Signed.Signature, cmd.Signed.PublicKey = p.Statement, p.Signature, p.PublicKey
		}
		return cmd
	case "deny":
		return aggregate.Deny{Caller: c, EffectID: s.effectID(), Signed: s.Signed(c, s.effectID(), s.stringArg("decision", "deny"), tamper)}
	}
	return nil
}

func (s *scenarioRunner) parseDispatcherCommand() aggregate.Command {
	switch s.d.Cmd {
	case "claim":
		return s.Claim(s.effectID())
	case "abandon":
		return s.Abandon(s.effectID())
	case "report":
		if s.hasArg("again") { // deliver the previous report a second time
			cmd := s.last
			cmd.AuditIncomplete = cmd.AuditIncomplete || s.hasArg("spooled")
			return cmd
		}
		cmd := s.Report(s.effectID(), events.Outcome(s.stringArg("outcome", "")), s.costArg())
		cmd.AuditIncomplete = s.hasArg("spooled")
		cmd.Result.Means = events.Means(s.stringArg("means", string(cmd.Result.Means)))
		if s.hasArg("forged") {
			cmd.Nonce = "guessed"
		}
		s.last = cmd
		return cmd
	case "reconcile-end":
		cmd := s.End(s.effectID(), events.Outcome(s.stringArg("outcome", "")), s.hasArg("not-found"))
		cmd.Result.Cost, cmd.Unanswered = s.costArg(), s.hasArg("unanswered")
		cmd.Result.Means = events.Means(s.stringArg("means", string(cmd.Result.Means)))
		return cmd
	case "sweep":
		return aggregate.Sweep{Limit: int(s.intArg("limit", 100)), Recheck: s.hasArg("recheck")}
	case "orphaned":
		return aggregate.Orphaned{EffectID: s.effectID()}
	case "collect":
		cmd := aggregate.Collect{Limit: int(s.intArg("limit", 100))}
		if s.hasArg("by") {
			cmd.Caller = s.callerArg(rehearsal.Operator)
		}
		return cmd
	}
	return nil
}

func (s *scenarioRunner) parseOperatorCommand() aggregate.Command {
	c := s.callerArg(rehearsal.Operator)
	switch s.d.Cmd {
	case "reconcile-start":
		cmd := s.Start(c, s.effectID(), events.Method(s.stringArg("method", "")))
		cmd.DeadlineMS = s.intArg("deadline_ms", 0)
		if s.hasArg("other-credential") {
			cmd.CredentialSHA256 = events.ZeroDigest
		}
		return cmd
	case "settle":
		cmd := s.Settle(c, s.effectID(), events.Outcome(s.stringArg("outcome", "")))
		if s.hasArg("unsigned") {
			cmd.Signed = nil
		}
		if s.hasArg("other-evidence") {
			cmd.Evidence.Named = events.Raw(`{"reference":"ticket 8"}`)
		}
		return cmd
	case "acknowledge":
		return aggregate.Acknowledge{Caller: c, EffectID: s.effectID(), Reason: "accepted"}
	case "revoke":
		return aggregate.Revoke{Caller: c, EffectID: s.effectID(), Reason: "no longer"}
	case "open-task":
		return s.parseOpenTaskCommand(c)
	case "close-task":
		return aggregate.CloseTask{Caller: c, TaskID: events.TaskID(s.nameArg())}
	}
	return nil
}

func (s *scenarioRunner) parseOpenTaskCommand(c aggregate.Caller) aggregate.Command {
	budgets := events.Amounts{"usd_cents": s.intArg("usd_cents", 1000)}
	for _, u := range []events.Unit{"effects", "wires", "bytes"} {
		if s.hasArg(string(u)) {
			budgets[u] = s.intArg(string(u), 0)
		}
	}
	cmd := s.OpenTask(c, events.TaskID(s.nameArg()), events.TaskID(s.stringArg("parent", "")), budgets)
	for _, a := range s.d.CmdArgs {
		if a.Key == "holders" {
			for _, h := range a.Vals {
				cmd.Request.Holders = append(cmd.Request.Holders, events.Actor("main/"+h))
			}
		}
	}
	if s.hasArg("exposure") {
		cmd.Request.Exposure = events.Amounts{"usd_cents": s.intArg("exposure", 0)}
	}
	if wait := s.stringArg("expires", ""); wait != "" {
		cmd.ExpiresAt = rehearsal.Start.Add(s.parseDuration(wait))
	}
	return cmd
}

func (s *scenarioRunner) parseOwnerCommand() aggregate.Command {
	switch s.d.Cmd {
	case "policy":
		return aggregate.ChangePolicy{Text: map[string]string{"default": rehearsal.Policy, "deny": rehearsal.DenyAll, "approve": rehearsal.ApproveAll,
			"broken": "permit("}[s.nameArg()]}
	case "dismiss": // revoke a principal's access
		users := []events.User{}
		for _, u := range rehearsal.Users() {
			if string(u.Principal) != s.nameArg() {
				users = append(users, u)
			}
		}
		return aggregate.ChangeAccess{Users: users}
	case "access":
		return aggregate.ChangeAccess{Users: rehearsal.Users()}
	case "register":
		return aggregate.RegisterOperation{Contract: rehearsal.Charge(s.intArg("version", 1))}
	case "retire":
		return aggregate.RetireOperation{Name: events.OperationName(s.nameArg()), Version: s.intArg("version", 1)}
	case "restart":
		return s.Takeover()
	}
	return nil
}

// nameArg returns the directive's first argument, which names the object that the command acts on.
func (s *scenarioRunner) nameArg() string {
	if len(s.d.CmdArgs) == 0 || len(s.d.CmdArgs[0].Vals) > 0 {
		return ""
	}
	return s.d.CmdArgs[0].Key
}

func (s *scenarioRunner) effectID() events.EffectID {
	if id, ok := s.names[s.nameArg()]; ok {
		return id
	}
	return "01K000000000000000000NEVER"
}

func (s *scenarioRunner) mustGetEffect() *aggregate.Effect {
	e := s.State.Effect(s.effectID())
	if e == nil {
		s.t.Fatalf("%s: no effect %q", s.d.Pos, s.nameArg())
	}
	return e
}

func (s *scenarioRunner) hasArg(key string) bool { return s.d.HasArg(key) }

func (s *scenarioRunner) stringArg(key, fallback string) string {
	for _, a := range s.d.CmdArgs {
		if a.Key == key && len(a.Vals) == 1 {
			return a.Vals[0]
		}
	}
	return fallback
}

func (s *scenarioRunner) scanOptionalArg(key string, to **string) {
	if s.hasArg(key) {
		v := s.stringArg(key, "")
		*to = &v
	}
}

func (s *scenarioRunner) intArg(key string, fallback int64) int64 {
	text := s.stringArg(key, "")
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

func (s *scenarioRunner) parseDuration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

// costArg parses the reported cost from arguments such as "cost=60" or "cost=60 unit=bytes". It
// returns nil if there is no "cost" argument.
func (s *scenarioRunner) costArg() events.Amounts {
	if !s.hasArg("cost") {
		return nil
	}
	return events.Amounts{events.Unit(s.stringArg("unit", "usd_cents")): s.intArg("cost", 0)}
}

// callerArg returns the caller specified by the "by" argument, which is either a principal of the
// tenant "main" or "tenant/principal".
func (s *scenarioRunner) callerArg(fallback aggregate.Caller) aggregate.Caller {
	name := s.stringArg("by", "")
	if name == "" {
		return fallback
	}
	tenant, principal, ok := strings.Cut(name, "/")
	if !ok {
		tenant, principal = "main", name
	}
	return aggregate.Caller{Tenant: events.Tenant(tenant), Principal: events.Principal(principal)}
}

func formatSinceStart(at events.Instant) string {
	return "+" + at.Sub(rehearsal.Start).Round(time.Second).String()
}
