package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// checkWebhook checks evidence that arrived by webhook. The webhook's signature cannot be checked,
// because the log contains only a digest of the request.
func (a *Audit) checkWebhook(e *effectRecord, o events.Outcome, evidence *events.Evidence) {
	if evidence.Source != aggregate.SourceWebhook {
		return
	}
	a.requireFormat3("evidence from a webhook")
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil {
		a.check(ruleContracts, c.Webhook.Proves(o), ContractMismatch, "the contract does not define a webhook rule for this outcome")
	}
}
