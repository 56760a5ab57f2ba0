package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// verbsContract describes a service whose behavior the payload's "mode" selects. The policy makes
// the mode "approval" wait for an approver.
const verbsContract = `
name: pay
version: 1
input: {type: object, required: [invoice, mode], additionalProperties: false, properties: {invoice: {type: string}, mode: {type: string}}}
resource: invoice/${payload.invoice}
exposes: [invoice, mode]
payload: protected
return_response: true
unique: {key: "invoice/${payload.invoice}"}
cost: {usd_cents: "100"}
timeout: 5m
adapter: {kind: http, method: POST, url: URL/charges}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: response.status == 402, outcome: failed}
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile:
  query: {url: URL/charges}
  rules: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

const verbsPolicy = `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
forbid (principal, action == Action::"commit", resource) when { context.payload.mode == "approval" };
`

// verbRequests has an entry for every verb. Each function brings the ledger into a state in which
// the verb succeeds, and returns the user and the request with which to send it.
var verbRequests = map[wire.Verb]func(*verbRound) (user string, request any){
	wire.TaskOpen: func(r *verbRound) (string, any) {
		return "producer", wire.TaskOpenRequest{TaskID: r.task + "-child", Parent: r.task, ExpiresInMS: time.Hour.Milliseconds()}
	},
	wire.TaskAmend: func(r *verbRound) (string, any) {
		return "operator", wire.TaskAmendRequest{TaskID: r.task, Budgets: events.Amounts{"usd_cents": 500}, Timezone: "Europe/Berlin",
			ExpiresAt: events.InstantOf(time.Now().Add(3 * time.Hour)).String(), Limits: &[]events.TaskLimit{{Unit: "usd_cents", Max: 300, Window: "day"}}}
	},
	wire.TaskCloseVerb: func(r *verbRound) (string, any) {
		r.prepare("")
		return "operator", wire.TaskCloseRequest{TaskID: r.task}
	},
	wire.TaskGet:       func(r *verbRound) (string, any) { return "producer", wire.TaskGetRequest{TaskID: r.task} },
	wire.TaskList:      func(*verbRound) (string, any) { return "auditor", wire.TaskListRequest{} },
	wire.EffectPrepare: func(r *verbRound) (string, any) { return "producer", r.request("") },
	wire.EffectSubmit:  func(r *verbRound) (string, any) { return "producer", r.submission("") },
	wire.EffectAdmit: func(r *verbRound) (string, any) {
		x := r.prepare("")
		return "producer", wire.AdmitRequest{EffectID: x.EffectID, BindingDigest: x.BindingDigest, SealedContext: r.request("").SealedContext}
	},
	wire.EffectBegin: func(r *verbRound) (string, any) { return "producer", r.call() },
	wire.EffectFinish: func(r *verbRound) (string, any) {
		x := sendVerb[wire.Effect](r, "producer", wire.EffectBegin, r.call())
		return "producer", wire.FinishRequest{EffectID: x.EffectID, Claim: r.call().Claim, Outcome: events.OutcomeSucceeded, Result: events.Raw("1")}
	},
	wire.EffectWithdraw: func(r *verbRound) (string, any) {
		return "producer", wire.EffectReasonRequest{EffectID: r.prepare("").EffectID}
	},
	wire.EffectGet: func(r *verbRound) (string, any) { return "producer", wire.GetRequest{EffectID: r.submit("").EffectID} },
	wire.EffectChanges: func(r *verbRound) (string, any) {
		r.prepare("")
		return "producer", wire.ChangesRequest{}
	},
	wire.EffectList: func(*verbRound) (string, any) { return "operator", wire.ListRequest{} },
	wire.EffectHistory: func(r *verbRound) (string, any) {
		return "auditor", wire.HistoryRequest{EffectID: r.submit("").EffectID}
	},
	wire.EffectResponse: func(r *verbRound) (string, any) {
		return "producer", wire.ResponseRequest{EffectID: r.submit("decline").EffectID}
	},
	wire.EffectReconcile: func(r *verbRound) (string, any) {
		return "operator", wire.ReconcileRequest{EffectID: r.submit("lose").EffectID}
	},
	wire.EffectSettle: func(r *verbRound) (string, any) {
		x := r.submit("lose")
		signed := r.sign("operator", policy.Settlement{V: events.Format, LedgerID: r.ledger, EffectID: x.EffectID, BindingDigest: x.BindingDigest,
			Outcome: events.OutcomeNoEffect, EvidenceSHA256: events.DigestBytes(bankEvidence), Operator: "main/operator", IssuedAt: events.InstantOf(time.Now())}.Text())
		return "operator", wire.SettleRequest{EffectID: x.EffectID, Outcome: events.OutcomeNoEffect, Evidence: bankEvidence,
			Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey}
	},
	wire.EffectCorrect: func(r *verbRound) (string, any) {
		x, returned := r.submit(""), events.Amounts{"usd_cents": 0}
		signed := r.sign("operator", policy.Correction{V: events.Format, LedgerID: r.ledger, EffectID: x.EffectID, BindingDigest: x.BindingDigest, Number: 1,
			Cost: returned, ReleaseKey: true, EvidenceSHA256: events.DigestBytes(bankEvidence), Operator: "main/operator", IssuedAt: events.InstantOf(time.Now())}.Text())
		return "operator", wire.CorrectRequest{EffectID: x.EffectID, Cost: returned, ReleaseKey: true, Evidence: bankEvidence,
			Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey}
	},
	wire.EffectAcknowledge: func(r *verbRound) (string, any) {
		return "operator", wire.EffectReasonRequest{EffectID: r.submit("lose").EffectID, Reason: "investigating"}
	},
	wire.LedgerAttention: emptyOperatorRequest,
	wire.EffectRetry: func(r *verbRound) (string, any) {
		return "operator", wire.RetryRequest{EffectID: r.submit("throttle").EffectID}
	},
	wire.EffectDismiss: func(r *verbRound) (string, any) {
		return "operator", wire.DismissRequest{EffectID: r.submit("decline").EffectID, Reason: "paid by hand"}
	},
	wire.DenialDismiss: func(r *verbRound) (string, any) {
		return "operator", wire.DenialDismissRequest{Operation: "pay", Through: r.prepare("").CreatedAt, Reason: "not needed"}
	},
	wire.PermitPending: func(r *verbRound) (string, any) { r.prepare("approval"); return "approver", wire.PendingRequest{} },
	wire.PermitApprove: func(r *verbRound) (string, any) {
		return "approver", r.decide(func(p wire.Pending) string { return p.Statement })
	},
	wire.PermitDeny: func(r *verbRound) (string, any) {
		return "approver", r.decide(func(p wire.Pending) string { return p.DenyStatement })
	},
	wire.PermitRevoke: func(r *verbRound) (string, any) {
		return "operator", wire.EffectReasonRequest{EffectID: r.prepare("").EffectID}
	},
	wire.RunCancel: func(r *verbRound) (string, any) { return "producer", wire.RunRequest{RunID: r.prepare("").RunID} },
	wire.RunGet:    func(r *verbRound) (string, any) { return "producer", wire.RunRequest{RunID: r.submit("").RunID} },
	wire.RunFinish: func(r *verbRound) (string, any) {
		return "producer", wire.RunRequest{RunID: r.submit("").RunID, Outcome: events.RunSucceeded}
	},
	wire.PayloadShred: func(r *verbRound) (string, any) {
		return "operator", wire.EffectReasonRequest{EffectID: r.submit("").EffectID}
	},
	wire.ProofInclusion: func(r *verbRound) (string, any) {
		return "producer", wire.InclusionRequest{EffectID: r.submit("").EffectID, TimeoutMS: waitTimeout.Milliseconds()}
	},
	wire.ProofConsistency: func(*verbRound) (string, any) { return "auditor", wire.ConsistencyRequest{Size: 1} },
	wire.LedgerPause:      func(r *verbRound) (string, any) { return "operator", r.pause() },
	wire.LedgerResume: func(r *verbRound) (string, any) {
		sendVerb[wire.PauseReply](r, "operator", wire.LedgerPause, r.pause())
		return "operator", r.pause()
	},
	wire.ArchiveRun:    func(*verbRound) (string, any) { return "operator", wire.ArchiveRunRequest{KeepMS: new(int64(0))} },
	wire.ArchiveStatus: emptyOperatorRequest,
	wire.LogRead:       func(*verbRound) (string, any) { return "auditor", wire.LogReadRequest{From: 1} },
	wire.OperationList: emptyOperatorRequest,
	wire.DenialsRead:   emptyOperatorRequest,
	wire.LedgerStatus:  emptyOperatorRequest,
	wire.LedgerUsage:   emptyOperatorRequest,
	wire.LedgerReport:  emptyOperatorRequest,
	wire.LedgerConfirm: emptyOperatorRequest,
	wire.LedgerUpgrade: emptyOperatorRequest,
}

var bankEvidence = events.Raw(`{"reference":"statement 12","source":"bank"}`)

func emptyOperatorRequest(*verbRound) (string, any) { return "operator", wire.EmptyRequest{} }

// A busyLedger is a node that receives a payment for every other request.
type busyLedger struct {
	dir      string
	ledger   events.LedgerID
	users    map[string]*client.Client
	payments chan struct{} // receives a value for each payment to make
}

// A verbRound is one use of one verb. It has its own task, run and invoice.
type verbRound struct {
	*testing.T
	*busyLedger
	task events.TaskID
}

// sendVerb sends a request that must succeed, while a payment is being made.
func sendVerb[Reply any](r *verbRound, user string, verb wire.Verb, request any) Reply {
	r.Helper()
	r.payments <- struct{}{}
	ctx, cancel := context.WithTimeout(r.Context(), waitTimeout)
	defer cancel()
	reply, err := client.Call[any, Reply](ctx, r.users[user], verb, request)
	if err != nil {
		r.Fatalf("%s in task %s: %v, want it to succeed", verb, r.task, err)
	}
	return reply
}

func paymentRequest(task events.TaskID, invoice, mode string) wire.PrepareRequest {
	return wire.PrepareRequest{TaskID: task, Operation: "pay", Payload: events.CanonicalOf(map[string]string{"invoice": invoice, "mode": mode}),
		ExpiresInMS: (5 * time.Minute).Milliseconds(), SealedContext: wire.SealedContext{RunID: new(events.RunID(invoice)), CausalID: new(events.CausalID("1"))}}
}

func (r *verbRound) request(mode string) wire.PrepareRequest {
	return paymentRequest(r.task, string(r.task), mode)
}

func (r *verbRound) call() wire.BeginRequest {
	return wire.BeginRequest{Operation: "own", Key: string(r.task), Payload: events.Raw(`{"mode":""}`), TaskID: r.task, Claim: string(events.DigestOf(r.task))}
}

func (r *verbRound) submission(mode string) wire.SubmitRequest {
	return wire.SubmitRequest{PrepareRequest: r.request(mode), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}
}

func (r *verbRound) prepare(mode string) wire.Effect {
	return sendVerb[wire.Effect](r, "producer", wire.EffectPrepare, r.request(mode))
}

func (r *verbRound) submit(mode string) wire.Effect {
	return sendVerb[wire.Effect](r, "producer", wire.EffectSubmit, r.submission(mode))
}

func (r *verbRound) pause() wire.PauseRequest {
	return wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: r.task}, Reason: "review"}
}

func (r *verbRound) sign(user, statement string) policy.Signed {
	signed, err := policy.Sign([]byte(strings.TrimSpace(readFile(r.T, filepath.Join(r.dir, "keys", user+".nk")))), statement)
	if err != nil {
		r.Fatal(err)
	}
	return signed
}

// decide requests an effect that needs approval, and signs one of its two statements.
func (r *verbRound) decide(statement func(wire.Pending) string) wire.ApprovalRequest {
	x := sendVerb[wire.Effect](r, "producer", wire.EffectSubmit, wire.SubmitRequest{PrepareRequest: r.request("approval"), Wait: wire.WaitNone})
	list := sendVerb[wire.PendingList](r, "approver", wire.PermitPending, wire.PendingRequest{EffectID: x.EffectID, MinPosition: x.Position.String()})
	if len(list.Pending) != 1 {
		r.Fatalf("%d pending effects with the ID %s, want 1", len(list.Pending), x.EffectID)
	}
	signed := r.sign("approver", statement(list.Pending[0]))
	return wire.ApprovalRequest{EffectID: x.EffectID, Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey}
}

// Under load, commands share an entry whose timestamp was taken before they arrived. The log must
// verify whichever commands those are, so this test sends every verb concurrently with the others
// and with a flow of payments.
func TestLogVerifiesAfterEveryVerbRanBesidePayments(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, verb := range wire.Verbs() {
		if verbRequests[verb] == nil {
			t.Errorf("verbRequests has no entry for %s, want one for every verb", verb)
		}
	}
	var charged sync.Map
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.Contains(string(body), `"throttle"`) {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		if _, again := charged.LoadOrStore(string(body), true); again && r.Method == http.MethodPost {
			t.Errorf("the service received %s twice, want it at most once", body)
		}
		switch {
		case strings.Contains(string(body), `"lose"`):
			panic(http.ErrAbortHandler)
		case strings.Contains(string(body), `"decline"`):
			w.WriteHeader(http.StatusPaymentRequired)
		}
	})
	l := &busyLedger{dir: newLedgerDir(t), users: map[string]*client.Client{}, payments: make(chan struct{})}
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", l.dir)...).want(t, 0)
	}
	writeFileInDir(t, l.dir, "operations/pay.yaml", strings.ReplaceAll(verbsContract, "URL", service.URL))
	writeFileInDir(t, l.dir, "operations/own.yaml", "{name: own, version: 1, exposes: [mode], payload: protected, adapter: {kind: caller}}")
	editFile(t, filepath.Join(l.dir, "policy.cedar"), func(text string) string { return text + verbsPolicy })
	addArchive(t, l.dir, "30d")
	do("archive", "enable")
	node := serve(t, l.dir)
	l.ledger = events.LedgerID(parseReadyLine(t, node).LedgerID)
	for _, user := range []string{"producer", "approver", "operator", "auditor"} {
		l.users[user] = openClient(t, client.Config{Data: l.dir, User: user})
	}
	do("task", "open", "flow", "-b", "usd_cents=10000000", "-b", "effects=100000", "--limit", "usd_cents=10000000/1h", "--holder", "main/producer")

	var payers, verbs sync.WaitGroup
	for payer := range 16 {
		payers.Go(func() {
			n := 0
			for range l.payments {
				n++
				x, err := l.users["producer"].Submit(t.Context(), wire.SubmitRequest{PrepareRequest: paymentRequest("flow", fmt.Sprint(payer, "-", n), ""),
					Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
				if err != nil || x.Outcome != events.OutcomeSucceeded {
					t.Errorf("payment %d of payer %d: outcome %q, error %v, want succeeded", n, payer, x.Outcome, err)
				}
			}
		})
	}
	for verb, build := range verbRequests {
		verbs.Go(func() {
			t.Run(string(verb), func(t *testing.T) {
				for n := range tiertest.Pick(0, 10, 30) {
					r := &verbRound{t, l, events.TaskID(fmt.Sprint(strings.ReplaceAll(string(verb), ".", "-"), "-", n))}
					sendVerb[wire.Task](r, "operator", wire.TaskOpen, wire.TaskOpenRequest{TaskID: r.task, Budgets: events.Amounts{"usd_cents": 1000},
						Holders: []events.Actor{"main/producer"}, ExpiresInMS: (2 * time.Hour).Milliseconds()})
					user, request := build(r)
					sendVerb[events.Raw](r, user, verb, request)
				}
			})
		})
	}
	verbs.Wait()
	close(l.payments)
	payers.Wait()

	do("verify", "--head", "latest").wantStdout(t, "Every rule holds.")
	for verb := range verbRequests {
		task := strings.ReplaceAll(string(verb), ".", "-") + "-0"
		for _, x := range decodeJSON[wire.List[wire.Effect]](t, do("list", "--json", "--task", task)).Items {
			do("verify", "--passport", writeTempFile(t, "passport.json", do("export", "--effect", string(x.EffectID)).out))
		}
	}
	stopNode(t, node)
	do("verify").wantStdout(t, "Every rule holds.")
}
