package worldsim

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the owner's intentions, and translates them into contracts and policies.

const (
	payOperation              = "pay"
	cents         events.Unit = "usd_cents"
	apiSecret                 = "API_KEY"
	webhookSecret             = "WEBHOOK_KEY"
	sendTimeout               = 2 * time.Second
)

// rules are the controls that the owner believes to be in force.
type rules struct {
	versions []version // version n has the index n-1
	policy   policyTerms
	pauses   []wire.PauseScope

	removedTokens []string
	shortTokens   []events.Token // those that expire
	allowsRefunds bool
	capacity      int64         // in effect records; zero until the owner has changed it
	permitTTL     time.Duration // zero unless the owner has chosen one

	// The moments of the owner's latest changes that can stop an admitted payment.
	authorityChanged, versionsChanged, secretChanged, gapDeclared int
	versionsChangedAt                                             time.Time
}

type version struct {
	unique      uniqueness
	perMinute   int // the rate; zero means none
	holdAfter   int
	isRetired   bool
	isInFormat9 bool // it decides whether the earlier versions are open
	closes      bool
	keepsTrying bool
	query       queryRules
	returns     returnRule
}

// uniqueness is the `unique` section of a version.
type uniqueness struct {
	isDeclared   bool
	isApprovable bool
	lifters      quorum
}

// A quorum is the number of approvers that something needs, and their group, if any.
type quorum struct {
	group     string
	approvals int
}

func (q quorum) isMetBy(signatures []signature) bool {
	return len(filter(signatures, func(s signature) bool { return q.group == "" || slices.Contains(s.groups, q.group) })) >= max(q.approvals, 1)
}

// uniquenessOf returns the section that applies to an effect of the given version.
func (r *rules) uniquenessOf(number int64) uniqueness {
	if u := r.newest().unique; u.isDeclared {
		return u
	}
	return r.versions[number-1].unique
}

// newest returns the newest unretired version. The owner never retires the last one.
func (r *rules) newest() version {
	current := filter(r.versions, func(v version) bool { return !v.isRetired })
	return current[len(current)-1]
}

func (w *world) keepsTrying(e *effect) bool {
	return !e.step.invoice.isRefund() && w.rules.versions[e.version-1].keepsTrying
}

// contractTraits are the properties that all versions of the operation share in a run.
type contractTraits struct {
	isByCaller  bool
	isProtected bool
	statesCost  bool          // the rules read the amount that was taken
	isAutomatic bool          // the contract enables automatic queries and polls
	within      time.Duration // how long a paid invoice stays unique; zero means forever

	expires            time.Duration // zero leaves the product's default
	keyRetention       time.Duration // zero if the service has no deduplication
	omitsResubmission  bool
	isPaced            bool // every version has a rate
	waitsIfUnreachable bool
	holdAfter          int
	keepsTrying        bool

	listsCharges bool // the response to a query is a list, which may be empty
	declines     declineKind
}

// lifetime returns how long the manual says that a request of the operation lives.
func (c contractTraits) lifetime() time.Duration { return cmp.Or(c.expires, 10*time.Minute) }

const contractText = `name: pay
version: %[1]d
input:
  type: object
  required: [invoice, vendor, amount]
  additionalProperties: false
  properties: {invoice: {type: string}, vendor: {type: string}, amount: {type: integer}}
resource: vendor/${payload.vendor}
exposes: [invoice, vendor, amount]
cost: {usd_cents: payload.amount}
timeout: %[6]v
adapter:
  kind: http
  method: POST
  url: https://pay.example/charges
  headers: {Authorization: "Bearer ${secret.API_KEY}"}
secrets: [API_KEY, WEBHOOK_KEY]
%[2]s
outcomes:
  - {when: 'response.status == 200 && response.json.status == "pending"', outcome: succeeded, means: accepted, provider_ref: response.json.id}
  - {when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded, means: completed, provider_ref: response.json.id%[3]s}
  - {when: 'response.status == 200 && response.json.status in ["failed", "returned"]', outcome: failed, provider_ref: response.json.id, cost: {usd_cents: "0"}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
  - {when: response.status == 400, outcome: no_effect}%[7]s
reconcile:
  query:
    url: https://pay.example/charges?key=${idempotency_key}
    headers: {Authorization: "Bearer ${secret.API_KEY}"}
  rules:
%[5]s
webhook:
  verify: {scheme: hmac_sha256, secret: WEBHOOK_KEY, header: X-Signature}
  key: request.json.key
  rules:
    - {when: request.json.status == "pending", outcome: succeeded, means: accepted, provider_ref: request.json.id}
    - {when: request.json.status == "paid", outcome: succeeded, means: completed, provider_ref: request.json.id%[4]s}
    - {when: 'request.json.status in ["failed", "returned"]', outcome: failed, final: true, provider_ref: request.json.id, cost: {usd_cents: "0"}}
`

// senderSections matches the parts of [contractText] that describe the node's own request.
var senderSections = regexp.MustCompile(`(?m)^(adapter|idempotency|outcomes):.*\n(  .*\n)*`)

// contracts holds the compiled contracts by their text, because compiling takes longer than a run.
var contracts sync.Map

func (c contractTraits) compile(number int, v version) *operation.Contract {
	responseCost, webhookCost := "", ""
	if c.statesCost {
		responseCost, webhookCost = ", cost: {usd_cents: response.json.amount}", ", cost: {usd_cents: request.json.amount}"
	}
	text := fmt.Sprintf(contractText, number, c.idempotencyText(), responseCost, webhookCost, c.reconcileText(v.query, responseCost), sendTimeout,
		c.declines.ruleText("  "))
	text = v.returns.rewrite(text)
	if c.isByCaller {
		text = senderSections.ReplaceAllString(strings.Replace(text, "resubmit_same_key", "by_caller", 1), "") + "adapter: {kind: caller}\n"
	}
	if c.isProtected {
		text += "payload: protected\n"
	}
	if c.expires > 0 || v.keepsTrying {
		text += fmt.Sprintf("expires: %v\n", c.lifetime())
	}
	if v.perMinute > 0 {
		text += fmt.Sprintf("rate: %d/m\n", v.perMinute)
	}
	if v.holdAfter > 0 {
		text += fmt.Sprintf("hold_after: %d\n", v.holdAfter)
	}
	if v.keepsTrying {
		text += "keep_trying: true\n"
	}
	if c.waitsIfUnreachable {
		text += "on_unreachable: wait\n"
	}
	if u := v.unique; u.isDeclared {
		text += "unique:\n  key: invoice/${payload.invoice}\n"
		if c.within > 0 {
			text += fmt.Sprintf("  within: %v\n", c.within)
		}
		if u.isApprovable {
			text += "  duplicate: approval\n"
		}
		if u.lifters != (quorum{}) {
			text += fmt.Sprintf("  approvers: %s\n  approvals: %d\n", u.lifters.group, u.lifters.approvals)
		}
	}
	known, ok := contracts.Load(text)
	if !ok {
		known, _ = contracts.LoadOrStore(text, must(operation.Compile("pay.yaml", []byte(text))))
	}
	return known.(*operation.Contract)
}

// policyTerms describe the owner's policy.
type policyTerms struct {
	above         int64 // larger payments need the approvers; zero means that none does
	approvers     quorum
	blockedVendor string
}

func (p policyTerms) text() string {
	text := `permit(principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource);
permit(principal in Role::"operator", action, resource);
permit(principal in Role::"approver", action == Action::"observe", resource);
`
	if p.above > 0 {
		text += fmt.Sprintf("@id(\"large\") @approvals(\"%d\")", max(p.approvers.approvals, 1))
		if p.approvers.group != "" {
			text += fmt.Sprintf(" @approvers(%q)", p.approvers.group)
		}
		text += fmt.Sprintf("\nforbid(principal, action == Action::\"commit\", resource) when { context.max_cost.usd_cents > %d };\n", p.above)
	}
	if p.blockedVendor != "" {
		text += fmt.Sprintf("forbid(principal in Role::\"producer\", action, resource) when { context.payload.vendor == %q };\n", p.blockedVendor)
	}
	return text
}
