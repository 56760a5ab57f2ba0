package audit_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAuditDetectsForgedTrail(t *testing.T) {
	operator := rehearsal.Operator.Actor()
	shred := func(actor events.Actor, d events.PayloadShredded) forge {
		return func(p *payouts) (*tamperedLog, events.Position) { return p.force(actor, p.decline(p.submit("a")), d) }
	}
	byLedger := func(data func(*payouts) events.Data) forge {
		return func(p *payouts) (*tamperedLog, events.Position) {
			l := p.tamper()
			return l, l.appendEvent(len(l.log)-1, event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: data(p)})
		}
	}
	stop := func(p *payouts) events.Data {
		return events.NodeStopped{Node: rehearsal.Node, Writer: p.State.Head().Writer().Incarnation}
	}
	changeLimits := func(a events.Attribution) forge {
		return byLedger(func(p *payouts) events.Data {
			return events.LimitsChanged{Attribution: a, Limits: p.State.Head().Limits, Revision: p.State.Head().LimitsRevision + 1}
		})
	}
	runForgeries(t, 7, "", []forgery{
		{"shredded by its producer", audit.Unauthorized, "role", shred(rehearsal.Producer.Actor(), events.PayloadShredded{By: rehearsal.Producer.Actor(), ResponsesOnly: true})},
		{"shredded in another's name", audit.Unauthorized, `"by"`, shred(operator, events.PayloadShredded{By: "main/other", ResponsesOnly: true})},
		{"a payload that is in the log", audit.EnvelopeMismatch, "responses_only", shred(operator, events.PayloadShredded{By: operator})},
		{"stopped by an operator", audit.Unauthorized, "stop", func(p *payouts) (*tamperedLog, events.Position) { return p.force(operator, "", stop(p)) }},
		{"another incarnation stopped", audit.IllegalTransition, "incarnation", byLedger(func(*payouts) events.Data { return events.NodeStopped{Node: rehearsal.Node, Writer: "other"} })},
		{"a handover", audit.UnknownVersion, "before log format 8", byLedger(func(p *payouts) events.Data {
			h := p.State.Head()
			return events.LedgerOpened{Format: 7, Handover: true, LedgerID: h.LedgerID, Limits: h.Limits, Node: rehearsal.Node, StoreFingerprint: h.Fingerprint, Writer: h.Writer().Incarnation}
		})},
		{"a reason without an author", audit.RulesInvalid, `"by"`, changeLimits(events.Attribution{Reason: "why"})},
		{"a long reason", audit.RulesInvalid, `"reason"`, changeLimits(events.Attribution{By: "ana", Reason: strings.Repeat("x", 1025)})},
	})
	deleted := shred(operator, events.PayloadShredded{By: operator, ResponsesOnly: true, AlreadyDeleted: true})
	runForgeries(t, 8, "", []forgery{{"already deleted", audit.UnknownVersion, "before log format 9", deleted}})
	runForgeries(t, 9, "", []forgery{{"deleted from the log", audit.EnvelopeMismatch, "already_deleted", deleted}})
	runForgeries(t, 6, "", []forgery{
		{"shredded", audit.UnknownVersion, "before log format 7", shred(operator, events.PayloadShredded{By: operator, ResponsesOnly: true})},
		{"stopped", audit.UnknownVersion, "before log format 7", byLedger(stop)},
		{"attributed", audit.UnknownVersion, "before log format 7", changeLimits(events.Attribution{By: "ana"})},
	})
}
