package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// checkWebhook checks evidence whose source is a webhook. The log has only the digest of the
// request, so its signature cannot be checked.
func (a *Audit) checkWebhook(e *effectRecord, o events.Outcome, evidence *events.Evidence) {
	if evidence.Source != aggregate.SourceWebhook {
		return
	}
	a.requireFormat3("evidence from a webhook")
	if c := a.rules.contractOf(&e.Prepared.Binding); c != nil {
		a.check(ruleContracts, c.Webhook.Proves(o), ContractMismatch, "the contract has no webhook rule with this outcome")
	}
}
