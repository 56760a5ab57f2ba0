package operation

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// This file finds the rules that can record an outcome which the response does not prove.

var (
	serverErrors = statusRange(500, 599)
	// gatewayRefusals can come before the service has looked at the request or its key.
	gatewayRefusals = []int64{401, 403, 404, 429}
	// otherRefusals never report that the action has happened. A redirect may lead to a login page.
	otherRefusals = []int64{400, 402, 405, 408, 422, 301, 302, 307, 308}
	timeouts      = []int64{504, 524, 408}
	// ambiguousStatuses can come while the action is running, or after it has finished.
	ambiguousStatuses = slices.Concat([]int64{408, 409, 424, 444, 460, 499}, serverErrors, []int64{303})
	// killedStatuses are the exit codes of a script whose command has timed out, was killed or has lost its connection.
	killedStatuses = []int64{137, 143, 130, 124, 255}
)

func statusRange(first, last int64) (all []int64) {
	for status := first; status <= last; status++ {
		all = append(all, status)
	}
	return all
}

func (r *rule) isFailure() bool { return Verdict{Outcome: r.outcome}.isFailure() }

// checkSendRules checks the rules for the response to a send and to a resubmission.
func (x *examiner) checkSendRules(s sample) {
	x.checkStatuses(x.outcomes, s)
	x.checkDefaults(x.outcomes, s)
	if x.Reconcile == nil || !x.Reconcile.ResubmitSameKey {
		return
	}
	x.checkStatuses(x.resubmitRules, s)
	x.checkDefaults(x.resubmitRules, s)
	for i, r := range x.resubmitRules {
		if !r.isFailure() {
			continue
		}
		status, found := x.findUnprovenStatus(x.resubmitRules, i, gatewayRefusals, nil, s)
		if !found && r.when.readsBody() { // whatever the body says, such a refusal is about the second request
			status, found = x.findSingledOutStatus(x.resubmitRules, i, []int64{429, 401, 503}, []int64{200, 402}, s)
		}
		if found {
			x.addHazard(refusalOfRepeat, r.name+".when", fmt.Sprintf("the rule records %s if a resubmission gets status %d, but the "+
				"first request may have taken effect, and the action could then be done twice", r.outcome, status),
				`give "reconcile.resubmit_rules" only the rules for the responses that the service replays, such as its success`)
		}
	}
}

// checkStatuses reports each rule that concludes a failure or a success from a status that proves neither.
func (x *examiner) checkStatuses(rules []rule, s sample) {
	ambiguous, unsuccessful := ambiguousStatuses, slices.Concat(serverErrors, gatewayRefusals, otherRefusals)
	refusal, success := `response.status == 400 && response.json.code == "invalid_request"`, "response.status in [200, 201]"
	switch x.Kind {
	case KindExec:
		ambiguous, unsuccessful, refusal, success = killedStatuses, killedStatuses, "response.status == 3", "response.status == 0"
	case KindNATS: // an executor may pass on the status of a service
		ambiguous, unsuccessful, refusal, success = serverErrors, serverErrors, "response.status == 2", "response.status == 0"
	case KindMCP:
		ambiguous, unsuccessful, success = []int64{1}, []int64{1}, "response.status == 0"
		refusal = `response.status == 1 && response.json.structuredContent.code == "invalid_request"`
	}
	for i := range rules {
		switch r := &rules[i]; {
		case r.outcome == events.OutcomeSucceeded:
			x.checkSuccess(rules, i, unsuccessful, success, s)
		case x.Kind == KindMCP && r.outcome == events.OutcomeFailed: // `isError` is the tool's own report of a failure
		case r.isFailure():
			status, found := x.findUnprovenStatus(rules, i, ambiguous, x.buildVagueResponses(r, s), s)
			if !found && x.Kind == KindHTTP { // whatever its body says, a timeout does not prove that nothing happened
				status, found = x.findSingledOutStatus(rules, i, timeouts, []int64{400, 503}, s)
			}
			if found {
				x.addHazard(noEffectOnServerError, r.name+".when", fmt.Sprintf("the rule matches status %d, which can also come while the "+
					"action is running or after it has finished, so recording %s can let it be done twice", status, r.outcome),
					"match only the refusals that the service documents, as in "+refusal+"; any other response leaves the effect "+
						"unknown until it is reconciled")
			}
		}
	}
}

// checkSuccess reports rules[i] if it takes an error for a success. A 404 or 410 is an absence, from which a
// rule concludes that something has been deleted.
func (x *examiner) checkSuccess(rules []rule, i int, unsuccessful []int64, safeForm string, s sample) {
	switch status, found := x.findUnprovenStatus(rules, i, unsuccessful, nil, s); {
	case !found:
	case Response{Status: status}.IsNotFound():
		x.addAbsenceByStatus(&rules[i], status)
	default:
		x.addHazard(successOnError, rules[i].name+".when", fmt.Sprintf("the rule matches status %d, so it can record an action that "+
			"never happened as succeeded", status), "match only the responses that report a success, as in "+safeForm)
	}
}

func (x *examiner) addAbsenceByStatus(r *rule, status int64) {
	danger := "the action could then be done twice"
	if r.outcome == events.OutcomeSucceeded {
		danger = "an action that never happened would then count as succeeded"
	}
	x.addHazard(absenceByStatus, r.name+".when", fmt.Sprintf("the rule takes status %d to mean that the service has no such record, but "+
		"a router gives the same response while the service is away, and %s", status, danger),
		`also test for something that only the service sends, as in response.status == 404 && response.json.code == "no_such_charge"`)
}

// checkQueryRules checks the rules for the response to a query, which is also the poll of a job.
func (x *examiner) checkQueryRules(s sample) {
	if x.Reconcile == nil {
		return
	}
	rules, unsuccessful := x.Reconcile.rules, slices.Concat([]int64{404, 410}, serverErrors, statusRange(300, 401), statusRange(403, 499))
	for i := range rules {
		switch r := &rules[i]; {
		case r.means == events.MeansAccepted && x.QueryNeedsProviderRef(): // the job stays as it is
		case r.showsAction():
			x.checkSuccess(rules, i, unsuccessful, `response.status == 200 && response.json.status == "paid"`, s)
		case (r.notFound || r.isFailure()) && x.canSettleByAbsence(r):
			status, found := x.findUnprovenStatus(rules, i, unsuccessful, nil, s)
			if !found {
				status, found = x.findUnprovenStatus(rules, i, serverErrors, x.buildVagueResponses(r, s), s)
			}
			if found {
				x.addAbsenceByStatus(r, status)
			} else if x.needsWindow(r) && !x.isAboutEffect(r) {
				x.addHazard(absenceByStatus, r.name+".when", "the query is the same for every effect, so the rule can take an action that has "+
					"happened for an absence, and let it be done twice", "identify the effect in the query's URL, as in /charges/${idempotency_key}")
			} else if name := x.findUnsentIdentity(); name != "" && x.needsWindow(r) {
				x.addHazard(keyNotSent, r.name+".when", "the query looks for "+name+", which the service never receives, so the rule can take an "+
					"action that has happened for an absence, and let it be done twice", "pass "+name+" to the service in adapter.body")
			}
		}
		x.checkListRule(&rules[i], s)
	}
	x.checkDefaults(rules, s)
	x.checkReturns(rules, s)
}

// isAboutEffect reports whether the query names the effect, or the rules look for it in the response that r matches.
func (c *Contract) isAboutEffect(r *rule) bool {
	variesByEffect := func(u variableUse) bool {
		return !slices.Contains([]string{"response", "secret", "sent_at", "sent_status"}, u.path[0])
	}
	compares := func(r rule) bool { return slices.ContainsFunc(r.when.uses, variesByEffect) }
	return slices.ContainsFunc(c.Reconcile.query.collectVariableUses(), variesByEffect) || compares(*r) ||
		c.canMatchSuccess(r) && slices.ContainsFunc(c.Reconcile.rules, compares)
}

// findUnsentIdentity returns the variable by which the query identifies the effect if the send does not contain it, or "".
func (c *Contract) findUnsentIdentity() (unsent string) {
	for _, name := range []string{"idempotency_key", "effect_id"} {
		q := c.Reconcile.query
		isInKeyHeader := name == "idempotency_key" && c.KeyHeader() != ""
		switch {
		case !q.url.readsPath(name) && !q.params.readsPath(name) && !q.body.readsPath(name) && !rulesRead(c.Reconcile.rules, name):
		case c.Kind == KindMCP && !c.MCP.arguments.readsPath(name),
			c.Kind == KindHTTP && !c.send.readsPath(name) && !isInKeyHeader:
			unsent = name
		default:
			return ""
		}
	}
	return unsent
}

// canSettleByAbsence reports whether a query's rule can count for a response that shows no record.
func (c *Contract) canSettleByAbsence(r *rule) bool {
	return c.Kind != KindCaller && c.Reconcile.SettlingWindow > 0 && (!r.notFound || c.Reconcile.NotFoundIsConclusive)
}

func (x *examiner) checkWebhookRules(s sample) {
	if x.Webhook == nil {
		return
	}
	for _, r := range x.Webhook.rules {
		if r.means != events.MeansAccepted && !r.when.readsPath("request") {
			x.addHazard(outcomeByDefault, r.name+".when", fmt.Sprintf("the rule records %s for any event, including one that reports "+
				"another outcome", r.outcome), `name the events that prove this outcome, as in request.json.type == "paid"`)
		}
	}
	x.checkDefaults(x.Webhook.rules, s)
	x.checkReturns(x.Webhook.rules, s)
}
