package worldsim

import (
	"fmt"
	"strings"
	"time"
)

// This file holds the ways in which owners describe a query. They write only what is true of their
// service, so the ledger is at fault if it pays twice.

// An absenceRule is the rule for a query that finds nothing.
type absenceRule string

const (
	notFound           absenceRule = "not_found"
	conclusiveNotFound absenceRule = "conclusive not_found"
	noEffect           absenceRule = "no_effect"
	noEffectWithRetry  absenceRule = "no_effect with retry"
	failedOnNothing    absenceRule = "failed"
)

// queryRules are the parts of `reconcile` that differ between versions.
type queryRules struct {
	absence        absenceRule
	window         time.Duration // zero if the file has none
	keepsRequestID bool          // the rule for an absence has a provider_ref, which names no charge
}

// A declineKind is the way in which the service and the rules treat a declined payment.
type declineKind int

const (
	failedDeclines declineKind = iota // the outcome is failed, and the key is spent
	// The other kinds leave the key unused and send no webhook. A query finds them, as no_effect.
	finalDeclines
	temporaryDeclines // the rules also have `retry`
)

func (k declineKind) ruleText(indent string) string {
	if k == failedDeclines {
		return ""
	}
	return fmt.Sprintf("\n%s- {when: 'response.status == 200 && response.json.status == \"declined\"', outcome: no_effect, provider_ref: response.json.id, retry: %v}",
		indent, k == temporaryDeclines)
}

// chooseQueryRules returns the rules of a new version.
func (w *world) chooseQueryRules() queryRules {
	t := &w.traits
	switch {
	case !t.hasLosses && t.contract.isAutomatic:
		return queryRules{absence: conclusiveNotFound, window: settlingWindow}
	case !t.hasLosses:
		return queryRules{absence: notFound}
	}
	for {
		window := max(t.service.lateness, time.Second)
		q := queryRules{absence: pick(w, notFound, conclusiveNotFound, noEffect, failedOnNothing, noEffectWithRetry, noEffectWithRetry),
			window: pick(w, 0, window, window, 3*window), keepsRequestID: w.chance(0.3)}
		if t.contract.keepsTrying && t.contract.isAutomatic && w.chance(0.7) { // the owner copies the manual's form
			q.absence, q.window = noEffectWithRetry, window
		}
		if t.isTrue(q) {
			return q
		}
	}
}

// isTrue reports whether the service does what q declares. A file without a window declares nothing
// about an absence. One with `retry` has to stop counting when the key may be forgotten.
func (t *traits) isTrue(q queryRules) bool {
	return q.window == 0 || q.absence == notFound || q.absence == noEffectWithRetry || !t.service.forgetsCharges
}

func (w *world) queryRulesOf(e *effect) queryRules {
	return w.rules.versions[e.version-1].query // the refund operation is a copy of the first version
}

func (c contractTraits) idempotencyText() string {
	if c.keyRetention == 0 {
		return "# the service has no deduplication"
	}
	return fmt.Sprintf("idempotency: {header: Idempotency-Key, scope: account, retention: %v, concurrent: true, mismatch: rejected}", c.keyRetention)
}

const chargeRules = `    - {when: 'response.status == 200 && response.json.status == "pending"', outcome: succeeded, means: accepted, provider_ref: response.json.id}
    - {when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded, means: completed, provider_ref: response.json.id%s}
    - {when: 'response.status == 200 && response.json.status in ["failed", "returned"]', outcome: failed, provider_ref: response.json.id, cost: {usd_cents: "0"}}%s`

// inFirstItem makes [chargeRules] read a list.
var inFirstItem = strings.NewReplacer("response.json.status", "response.json.data[0].key == idempotency_key && response.json.data[0].status",
	"response.json.id", "'response.json.data[0].id'",
	"response.json.amount", "'response.json.data[0].amount'")

// reconcileText returns the query's rules, and the settings that follow them.
func (c contractTraits) reconcileText(q queryRules, cost string) string {
	verdict := "not_found: true"
	switch q.absence {
	case noEffect, noEffectWithRetry:
		verdict = fmt.Sprint("outcome: no_effect, retry: ", q.absence == noEffectWithRetry)
		if q.keepsRequestID {
			verdict += ", provider_ref: response.json.request_id"
		}
	case failedOnNothing:
		verdict = `outcome: failed, cost: {usd_cents: "0"}`
	case notFound, conclusiveNotFound:
	}
	found := fmt.Sprintf(chargeRules, cost, c.declines.ruleText("    "))
	lines := []string{found, `    - {when: 'response.status == 404 && response.json.error == "no_such_charge"', ` + verdict + "}"}
	if c.listsCharges {
		lines = []string{"    - {when: response.status == 200 && size(response.json.data) == 0, " + verdict + "}",
			inFirstItem.Replace(found)}
	}
	if c.keyRetention > 0 && !c.omitsResubmission {
		lines = append(lines, "  resubmit_same_key: true")
	}
	lines = append(lines, fmt.Sprint("  not_found_is_conclusive: ", q.absence == conclusiveNotFound))
	if q.window > 0 {
		lines = append(lines, fmt.Sprint("  settling_window: ", q.window))
	}
	if c.isAutomatic {
		lines = append(lines, "  auto: true", "  auto_for: 20s")
	}
	return strings.Join(lines, "\n")
}
