package aggregate_test

import (
	"fmt"
	"maps"
	"slices"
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

// formatDecision prints a decision's events, one per line, followed by the reply.
func (s *scenarioRunner) formatDecision(d aggregate.Decision) string {
	if name := s.nameArg(); d.EffectID != "" && s.names[name] == "" {
		s.names[name] = d.EffectID
	}
	var b strings.Builder
	for i := range d.Events {
		fmt.Fprintf(&b, "%s\n", strings.TrimSpace(string(d.Events[i].Type)+" "+s.effectName(d.Events[i].EffectID)+describeEvent(&d.Events[i])))
		if c, ok := d.Events[i].Data.(events.Collected); ok {
			for _, id := range c.Effects {
				fmt.Fprintf(&b, "  %s\n", s.effectName(id))
			}
		}
	}
	switch {
	case d.Refusal != nil && d.Refusal.Field != "":
		fmt.Fprintf(&b, "! %s (%s): %s\n", d.Refusal.Code, d.Refusal.Field, d.Refusal.Message)
	case d.Refusal != nil:
		fmt.Fprintf(&b, "! %s: %s\n", d.Refusal.Code, d.Refusal.Message)
	case d.Repeat:
		b.WriteString("= known\n")
	case len(d.Events) == 0:
		b.WriteString(". nothing\n")
	}
	return b.String()
}

// effectName returns the name by which the test script refers to an effect.
func (s *scenarioRunner) effectName(id events.EffectID) string {
	for name, known := range s.names {
		if known == id {
			return name
		}
	}
	return string(id)
}

func describeEvent(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.TaskOpened:
		return fmt.Sprintf("%s parent=%q %s exposure=%s holders=%v until=%s", ev.TaskID, d.Parent, formatAmounts(d.Budgets), formatAmounts(d.Exposure), d.Holders, formatSinceStart(d.ExpiresAt))
	case events.Prepared:
		return fmt.Sprintf(": %s/%d %s max=%s until=%s then=%s", d.Binding.Operation, d.Binding.OperationVersion, d.Binding.Resource, formatAmounts(d.Binding.MaxCost), formatSinceStart(d.Binding.ExpiresAt), d.OnPermit)
	case events.Permitted:
		return fmt.Sprintf(": by %s %s until=%s", d.Permit.Authorization.Kind, d.Permit.Authorization.Approver, formatSinceStart(d.Permit.ExpiresAt))
	case events.Refused:
		return fmt.Sprintf(": %s %s", d.Reason, d.By)
	case events.Admitted:
		var lines []string
		for _, l := range d.Reservation {
			lines = append(lines, fmt.Sprintf("%s:%d %s", l.TaskID, l.Amount, l.Unit))
		}
		return ": " + strings.Join(lines, ", ")
	case events.Dispatched:
		if d.IdempotencyUntil == 0 {
			return fmt.Sprintf(": %dms", d.DeadlineMS)
		}
		return fmt.Sprintf(": %dms key until=%s", d.DeadlineMS, formatSinceStart(d.IdempotencyUntil))
	case events.Settled:
		return fmt.Sprintf(": %s (%s) cost=%s%s", d.Outcome, d.Reason, formatAmounts(d.Cost), formatFlags(d.Overrun, d.CostInvalid, d.Late, d.AuditIncomplete))
	case events.Unknown:
		return fmt.Sprintf(": %s send_ended=%v", d.Reason, d.SendEnded)
	case events.ReconcileStarted:
		return fmt.Sprintf(": %s until=%s", d.Method, formatSinceStart(d.Deadline))
	case events.ReconcileEnded:
		if d.Unanswered {
			return fmt.Sprintf(": %s, not answered", d.Result)
		}
		return fmt.Sprintf(": %s", d.Result)
	case events.AdmissionRefused:
		return fmt.Sprintf(": %s %s", d.Code, d.Field)
	case events.Completed:
		return fmt.Sprintf(": %s (%s) further=%s", d.Outcome, d.Reason, formatAmounts(d.Cost))
	case events.Spooled:
		return fmt.Sprintf(": %s", d.Outcome)
	case events.Contradicted:
		return fmt.Sprintf(": %s extra=%s", d.Outcome, formatAmounts(d.Cost))
	case events.RunFinished:
		return fmt.Sprintf("%s: %s", ev.RunID, d.Outcome)
	case events.PolicyChanged:
		return fmt.Sprintf("revision=%d", d.Revision)
	case events.AccessChanged:
		return fmt.Sprintf("revision=%d", d.Revision)
	case events.OperationRegistered:
		return fmt.Sprintf("%s/%d", ev.Operation, d.Version)
	case events.OperationRetired:
		return fmt.Sprintf("%s/%d", ev.Operation, d.Version)
	case events.TaskClosed:
		return string(ev.TaskID)
	case events.RunCancelled:
		return string(ev.RunID)
	}
	return ""
}

func formatFlags(overrun events.Amounts, invalid, late, incomplete bool) string {
	out := ""
	if len(overrun) > 0 {
		out += " overrun=" + formatAmounts(overrun)
	}
	if invalid {
		out += " cost_invalid"
	}
	if late {
		out += " late"
	}
	if incomplete {
		out += " audit_incomplete"
	}
	return out
}

func formatAmounts(a events.Amounts) string {
	var parts []string
	for _, u := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, fmt.Sprintf("%d %s", a[u], u))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// showEffect formats the current state of an effect for the test output.
func (s *scenarioRunner) showEffect() string {
	e := s.State.Effect(s.effectID())
	if e == nil {
		c := s.State.CausalOf(s.effectID())
		if c == nil {
			return "no effect"
		}
		v := s.State.CollectedView(c)
		return fmt.Sprintf("collected: state=%s outcome=%s", v.State, v.Outcome)
	}
	v := s.State.View(e, s.At)
	out := fmt.Sprintf("state=%s permit=%s", v.State, v.Permit.State)
	for _, p := range [][2]string{{"outcome", string(v.Outcome)}, {"reason", string(v.Reason)}} {
		if p[1] != "" {
			out += " " + p[0] + "=" + p[1]
		}
	}
	if v.AdmitError != nil {
		out += " admit_error=" + string(v.AdmitError.Code)
	}
	if v.Cost != nil {
		out += " cost=" + formatAmounts(v.Cost)
	}
	out += formatFlags(v.Overrun, v.CostInvalid, v.Late, v.AuditIncomplete)
	if v.Unknown != nil {
		out += fmt.Sprintf(" unknown=%s since=%s", v.Unknown.Reason, formatSinceStart(v.Unknown.Since))
	}
	for _, a := range v.Attempts {
		out += fmt.Sprintf(" attempt=%s:%s", a.Method, a.Result)
		if a.Unanswered {
			out += ":unanswered"
		}
	}
	if c := v.Completion; c != nil {
		out += fmt.Sprintf(" completion=%s further=%s", c.Outcome, formatAmounts(c.Cost))
	}
	if v.Acknowledged != nil {
		out += " acknowledged"
	}
	for _, c := range v.Contradicted {
		out += fmt.Sprintf(" contradicted=%s", c.Outcome)
	}
	return out
}

// showTask prints the budgets of a task.
func (s *scenarioRunner) showTask() string {
	t := s.State.Task("main", events.TaskID(s.nameArg()))
	if t == nil {
		return "no task"
	}
	v := s.State.TaskView(t)
	var b strings.Builder
	if v.Closed != nil {
		b.WriteString("closed\n")
	}
	for _, u := range slices.Sorted(maps.Keys(v.Budgets)) {
		a := v.Budgets[u]
		if a == (wire.Budget{Max: a.Max, Available: a.Max}) && s.nameArg() == "t" {
			continue // skip budgets that have not been used
		}
		fmt.Fprintf(&b, "%s: max=%d reserved=%d (unknown %d) spent=%d available=%d\n", u, a.Max, a.Reserved, a.Unknown, a.Spent, a.Available)
	}
	return b.String()
}

func (s *scenarioRunner) showRun() string {
	r := s.State.Run("main", events.RunID(s.nameArg()))
	if r == nil {
		return "no run"
	}
	v := s.State.RunView(r, s.At)
	out := fmt.Sprintf("of %s outcome=%q cancelled=%v", v.Principal, v.Outcome, v.Cancelled)
	for _, state := range wire.States() {
		if n := v.Effects[state]; n > 0 {
			out += fmt.Sprintf(" %s=%d", state, n)
		}
	}
	for _, o := range slices.Sorted(maps.Keys(v.Outcomes)) {
		out += fmt.Sprintf(" %s=%d", o, v.Outcomes[o])
	}
	if v.Accepted > 0 {
		out += fmt.Sprintf(" accepted=%d", v.Accepted)
	}
	if v.AuditIncomplete > 0 {
		out += fmt.Sprintf(" audit_incomplete=%d", v.AuditIncomplete)
	}
	for _, o := range slices.Sorted(maps.Keys(v.Completions)) {
		out += fmt.Sprintf(" completion:%s=%d", o, v.Completions[o])
	}
	return out
}
