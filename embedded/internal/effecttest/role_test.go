package effecttest

import (
	"encoding/json/v2"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// allRoles lists all roles. For each role, [embedded.Init] creates a user with the same name.
var allRoles = []events.Role{events.RoleProducer, events.RoleOperator, events.RoleApprover, events.RoleAuditor, events.RoleExecutor}

// requestsByVerb returns a valid request for each verb. The requests refer to three effects:
// `waits` is awaiting approval, `held` has been prepared, and `lost` is unknown.
func requestsByVerb(r *testnode.Fixture, waits, held, lost wire.Effect) map[wire.Verb]any {
	r.Helper()
	named := wire.EffectReasonRequest{EffectID: held.EffectID, Reason: "test"}
	p := getPendingApproval(r, waits)
	below := testnode.NewTaskOpenRequest("below", 5)
	below.Parent = "shop"
	return map[wire.Verb]any{
		wire.TaskOpen: below, wire.TaskAmend: wire.TaskAmendRequest{TaskID: "below"}, wire.TaskCloseVerb: wire.TaskCloseRequest{TaskID: "below"}, wire.TaskGet: wire.TaskGetRequest{TaskID: "shop"}, wire.TaskList: wire.TaskListRequest{},
		wire.EffectPrepare: testnode.NewChargeRequest("r", "held", 5), wire.EffectSubmit: wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "lost", 6)},
		wire.EffectAdmit:    wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")},
		wire.EffectGet:      wire.GetRequest{EffectID: held.EffectID},
		wire.EffectResponse: wire.ResponseRequest{EffectID: lost.EffectID},
		wire.EffectChanges:  wire.ChangesRequest{TimeoutMS: 1},
		wire.EffectList:     wire.ListRequest{},
		wire.EffectHistory:  wire.HistoryRequest{EffectID: held.EffectID},
		wire.EffectWithdraw: named, wire.PermitRevoke: named,
		wire.EffectAcknowledge: wire.EffectReasonRequest{EffectID: lost.EffectID, Reason: "test"},
		wire.EffectReconcile:   wire.ReconcileRequest{EffectID: lost.EffectID},
		wire.EffectSettle:      wire.SettleRequest{EffectID: lost.EffectID, Outcome: events.OutcomeFailed, Evidence: operatorEvidence},
		wire.EffectCorrect:     wire.CorrectRequest{EffectID: held.EffectID, Cost: events.Amounts{"usd_cents": 0}, Evidence: operatorEvidence},
		wire.PermitPending:     wire.PendingRequest{},
		wire.PermitApprove:     r.NewSignedDecision("approver", waits.EffectID, p.Statement),
		wire.PermitDeny:        r.NewSignedDecision("approver", waits.EffectID, p.DenyStatement),
		wire.RunCancel:         wire.RunRequest{RunID: "r"}, wire.RunGet: wire.RunRequest{RunID: "r"},
		wire.LedgerPause: wire.PauseRequest{Reason: "test"}, wire.LedgerResume: wire.PauseRequest{}, wire.LedgerReport: wire.ReportRequest{},
		wire.ArchiveRun: wire.ArchiveRunRequest{}, wire.ArchiveStatus: wire.EmptyRequest{}, wire.LogRead: wire.LogReadRequest{From: 1},
		wire.RunFinish:     wire.RunRequest{RunID: "r", Outcome: events.RunOutcomeCancelled},
		wire.OperationList: wire.EmptyRequest{}, wire.LedgerStatus: wire.EmptyRequest{}, wire.LedgerConfirm: wire.EmptyRequest{}, wire.LedgerUpgrade: wire.EmptyRequest{},
		wire.DenialsRead: wire.DenialListRequest{}, wire.PayloadShred: named, wire.LedgerUsage: wire.EmptyRequest{},
		wire.LedgerAttention: wire.EmptyRequest{}, wire.EffectRetry: wire.RetryRequest{EffectID: held.EffectID},
		wire.EffectDismiss: wire.DismissRequest{EffectID: held.EffectID, Reason: "test"}, wire.DenialDismiss: wire.DenialDismissRequest{Through: held.CreatedAt, Reason: "test"},
		wire.EffectBegin:    wire.BeginRequest{Operation: "charge", Key: "k", TaskID: "shop", Payload: events.Raw("{}"), Claim: strings.Repeat("1", 64)},
		wire.EffectFinish:   wire.FinishRequest{EffectID: lost.EffectID, Claim: strings.Repeat("1", 64), Outcome: events.OutcomeSucceeded},
		wire.ProofInclusion: wire.InclusionRequest{EffectID: held.EffectID}, wire.ProofConsistency: wire.ConsistencyRequest{},
	}
}

// servedVerbs lists the verbs that the running node serves.
func servedVerbs(r *testnode.Fixture) (verbs []wire.Verb) {
	r.Helper()
	m, err := r.UserClient("auditor").Conn().Request("$SRV.INFO.effectd", nil, testnode.WaitTimeout)
	if err != nil {
		r.Fatal(err)
	}
	var about struct {
		Endpoints []struct {
			Subject string `json:"subject"`
		} `json:"endpoints"`
	}
	if err := json.Unmarshal(m.Data, &about); err != nil {
		r.Fatal(err)
	}
	for _, e := range about.Endpoints {
		verb, ok := strings.CutPrefix(e.Subject, "effects.api.*.*.")
		if !ok {
			r.Errorf("the node serves the unexpected subject %s", e.Subject)
		}
		verbs = append(verbs, wire.Verb(verb))
	}
	return verbs
}

// Each verb can be called only by the roles that have been granted it. The NATS server refuses
// requests from all other roles, and the ledger itself refuses them if the server is configured to
// allow everything (specification sections 6, 12).
func TestVerbsAreRestrictedByRole(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newApprovalFixture(t, s, 100_000)
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy+`permit (principal, action in [Action::"settle", Action::"correct", Action::"acknowledge"], resource);`)
	r.Reload()
	s.SetHandler(testnode.DropConnection)
	lost, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "lost", 6), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, lost, events.ReasonResponseLost)
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	verbRequests := requestsByVerb(r, submitForApproval(r, "waits", 2000), held, lost)
	verbs := servedVerbs(r)
	for _, verb := range verbs {
		if verbRequests[verb] == nil {
			t.Errorf("no test request for the served verb %s", verb)
		}
	}
	if len(verbs) != len(verbRequests) {
		t.Fatalf("%d verbs are served, but there are %d test requests", len(verbs), len(verbRequests))
	}

	before := r.LastSeq()
	forEachForbidden := func(refused func(who string, verb wire.Verb, answer map[string]any, err error)) {
		t.Helper()
		for _, role := range allRoles {
			who := string(role)
			for _, verb := range verbs {
				if slices.Contains(natsserver.Verbs(role), verb) {
					continue
				}
				answer, err := client.Call[any, map[string]any](t.Context(), r.UserClient(who), verb, verbRequests[verb])
				refused(who, verb, answer, err)
			}
		}
	}
	forEachForbidden(func(who string, verb wire.Verb, _ map[string]any, err error) {
		if !errors.Is(err, client.ErrDenied) {
			t.Errorf("%s calls %s: %v", who, verb, err)
		}
	})
	if r.LastSeq() != before {
		t.Error("something was written")
	}

	r.Stop()
	x := r.SwitchToExternalServer()
	x.Stop()
	for _, u := range x.Options.Nkeys {
		if p := u.Permissions; p != nil && slices.ContainsFunc(p.Publish.Allow, func(subject string) bool { return strings.HasPrefix(subject, "effects.api.main.") }) {
			p.Publish = &server.SubjectPermission{Allow: []string{">"}}
		}
	}
	x.Start()
	r.Opts.NATSURL = x.Server.ClientURL()
	r.Start()
	before = r.LastSeq()
	forEachForbidden(func(who string, verb wire.Verb, answer map[string]any, err error) {
		switch code := testnode.RefusalCode(err); {
		case code == wire.Forbidden, code == wire.UnknownEffect, code == wire.UnknownTask, code == wire.UnknownRun:
		case err == nil && len(listItems(answer)) == 0 && (answer["items"] != nil || answer["pending"] != nil):
		default:
			t.Errorf("%s calls %s on an open server: %v %v", who, verb, answer, err)
		}
	})
	if r.LastSeq() != before {
		t.Error("something was written")
	}

	// Check that each role can call the verbs that it has been granted. Verbs that amend or
	// terminate an object are called last.
	order := slices.Clone(verbs)
	last := func(v wire.Verb) int {
		return slices.Index([]wire.Verb{wire.TaskAmend, wire.PermitDeny, wire.PermitRevoke, wire.EffectWithdraw, wire.TaskCloseVerb, wire.EffectSettle, wire.RunCancel, wire.RunFinish,
			wire.LedgerPause}, v)
	}
	slices.SortStableFunc(order, func(a, b wire.Verb) int { return last(a) - last(b) })
	for _, verb := range order {
		for _, role := range allRoles {
			if !slices.Contains(natsserver.Verbs(role), verb) {
				continue
			}
			_, err := client.Call[any, map[string]any](t.Context(), r.UserClient(string(role)), verb, verbRequests[verb])
			if code := testnode.RefusalCode(err); err != nil && code != wire.IllegalTransition && code != wire.TooLate && code != wire.Revoked &&
				(!slices.Contains([]wire.Verb{wire.ArchiveRun, wire.EffectBegin, wire.EffectFinish}, verb) || code != wire.Unsupported) &&
				(verb != wire.EffectResponse || code != wire.NoResponse && code != wire.Forbidden) {
				t.Errorf("%s calls %s: %v", role, verb, err)
			}
		}
	}
}

// listItems returns the items of a list reply.
func listItems(answer map[string]any) (items []any) {
	for _, member := range []string{"items", "pending"} {
		list, _ := answer[member].([]any)
		items = append(items, list...)
	}
	return items
}
