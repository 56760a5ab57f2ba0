package audit_test

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func editPermit(which func(*tamperedLog) events.EffectID, f func(*events.Permit)) func(*tamperedLog) events.Position {
	return func(d *tamperedLog) events.Position {
		return editEvent(d, which(d), func(_ *event, p *events.Permitted) { f(&p.Permit) })
	}
}

func sentEffectID(d *tamperedLog) events.EffectID         { return d.sent }
func wireTransferEffectID(d *tamperedLog) events.EffectID { return d.wired }

// authorityTamperCases lists the test cases that tamper with permits, approvals and operator
// actions.
var authorityTamperCases = []tamperCase{
	{"a permit with a later expiry", audit.Unauthorized, editPermit(sentEffectID, func(p *events.Permit) { p.ExpiresAt = p.ExpiresAt.Add(1) })},
	{"a permit with a higher cost", audit.Unauthorized, editPermit(sentEffectID, func(p *events.Permit) { p.MaxCost = events.Amounts{"usd_cents": 1000} })},
	{"a permit for another binding", audit.DigestMismatch, editPermit(sentEffectID, func(p *events.Permit) { p.BindingDigest = events.ZeroDigest })},
	{"a permit for another policy", audit.DigestMismatch, editPermit(sentEffectID, func(p *events.Permit) { p.Authorization.PolicySHA256 = events.ZeroDigest })},
	{"a permit for another policy request", audit.Unauthorized, editPermit(sentEffectID, func(p *events.Permit) { p.Authorization.CedarRequest = events.Raw(`{}`) })},
	{"a permit with other determining policies", audit.Unauthorized, editPermit(sentEffectID, func(p *events.Permit) { p.Authorization.Determining = []string{"mine"} })},
	{"a policy permit where an approval is needed", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.wired, func(ev *event, p *events.Permitted) {
			a := &p.Permit.Authorization
			a.Kind, a.Approver, a.StatementSHA256, ev.Actor = events.AuthorizationPolicy, "", "", events.SystemActor
			p.Permit.Statement, p.Permit.Signature, p.Permit.PublicKey = "", "", ""
		})
	}},
	{"an approval's signature", audit.SignatureInvalid, editPermit(wireTransferEffectID, func(p *events.Permit) { p.Signature = strings.Repeat("A", len(p.Signature)-2) + "==" })},
	{"an approval's statement, rehashed", audit.SignatureInvalid, editPermit(wireTransferEffectID, func(p *events.Permit) {
		p.Statement = strings.Replace(p.Statement, `"usd_cents":100`, `"usd_cents":900`, 1)
		p.Authorization.StatementSHA256 = events.DigestBytes([]byte(p.Statement))
	})},
	{"an approval's statement", audit.DigestMismatch, editPermit(wireTransferEffectID, func(p *events.Permit) { p.Statement += " " })},
	{"an approval by a key that is not registered", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		forged := d.Signed(rehearsal.Other, d.wired, "approve", func(s map[string]any) { s["approver"] = rehearsal.Approver.Actor() })
		return editPermit(wireTransferEffectID, func(p *events.Permit) {
			p.Statement, p.Signature, p.PublicKey = forged.Statement, forged.Signature, forged.PublicKey
			p.Authorization.StatementSHA256 = events.DigestBytes([]byte(p.Statement))
		})(d)
	}},
	{"an approval of another effect", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		other := d.Signed(rehearsal.Approver, d.denied, "approve")
		return editPermit(wireTransferEffectID, func(p *events.Permit) {
			p.Statement, p.Signature = other.Statement, other.Signature
			p.Authorization.StatementSHA256 = events.DigestBytes([]byte(p.Statement))
		})(d)
	}},
	{"a denial used as an approval", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		denial := d.Signed(rehearsal.Approver, d.wired, "deny")
		return editPermit(wireTransferEffectID, func(p *events.Permit) {
			p.Statement, p.Signature = denial.Statement, denial.Signature
			p.Authorization.StatementSHA256 = events.DigestBytes([]byte(p.Statement))
		})(d)
	}},
	{"an approval that is older than the effect", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		early := d.Signed(rehearsal.Approver, d.wired, "approve", func(s map[string]any) {
			s["issued_at"] = d.State.Effect(d.wired).CreatedAt.Add(-61 * time.Second)
		})
		return editPermit(wireTransferEffectID, func(p *events.Permit) {
			p.Statement, p.Signature = early.Statement, early.Signature
			p.Authorization.StatementSHA256 = events.DigestBytes([]byte(p.Statement))
		})(d)
	}},
	{"an approval by a user who is not an approver", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.wired, func(ev *event, p *events.Permitted) {
			p.Permit.Authorization.Approver, ev.Actor = rehearsal.Operator.Actor(), rehearsal.Operator.Actor()
		})
	}},
	{"a denial's signature", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, d.denied, func(_ *event, r *events.Refused) { r.Signature = strings.Repeat("A", len(r.Signature)-2) + "==" })
	}},
	{"an acknowledgement by the producer", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, _ *events.Acknowledged) { ev.Actor = rehearsal.Producer.Actor() })
	}},
	{"an attempt by an auditor", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, s *events.ReconcileStarted) {
			ev.Actor, s.AuthorizedBy = rehearsal.Auditor.Actor(), rehearsal.Auditor.Actor()
		})
	}},
	{"an automatic attempt that the contract does not allow", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, s *events.ReconcileStarted) {
			ev.Actor, s.AuthorizedBy, s.Method = events.SystemActor, events.SystemActor, events.MethodResubmitSameKey
		})
	}},
	{"an operator's outcome", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, d.byOperator, func(_ *event, s *events.Settled) {
			s.Outcome, s.Cost = events.OutcomeFailed, events.Amounts{"usd_cents": 100}
		})
	}},
	{"an operator's unsigned no_effect", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, d.byOperator, func(_ *event, s *events.Settled) { s.Statement, s.Signature, s.PublicKey = "", "", "" })
	}},
	{"an operator's evidence", audit.DigestMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.byOperator, func(_ *event, s *events.Settled) { s.Evidence.Named = events.Raw(`{"reference":"none"}`) })
	}},
	{"an operator's evidence, rehashed", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, d.byOperator, func(_ *event, s *events.Settled) {
			s.Evidence.Named = events.Raw(`{"reference":"none"}`)
			s.Evidence.SHA256 = events.DigestBytes(s.Evidence.Named)
		})
	}},
}

// rulesTamperCases lists the test cases that tamper with the ledger's rules, so that the decisions
// in the log are inconsistent with those rules.
var rulesTamperCases = []tamperCase{
	{"the policy", audit.DigestMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, p *events.PolicyChanged) { p.Policy += "\n" })
	}},
	{"the policy, rehashed", audit.DigestMismatch, func(d *tamperedLog) events.Position {
		editEvent(d, "", func(_ *event, p *events.PolicyChanged) {
			p.Policy = rehearsal.DenyAll
			p.PolicySHA256 = events.DigestBytes([]byte(p.Policy))
		})
		return d.findFirstEvent(func(ev *event) bool { return ev.Type == events.TypePermitted })
	}},
	{"a policy that does not parse", audit.RulesInvalid, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 1, func(_ *event, p *events.PolicyChanged) {
			p.Policy = "permit("
			p.PolicySHA256 = events.DigestBytes([]byte(p.Policy))
		})
	}},
	{"a policy revision is skipped", audit.RevisionGap, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 1, func(_ *event, p *events.PolicyChanged) { p.Revision++ })
	}},
	{"a contract", audit.DigestMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, o *events.OperationRegistered) {
			o.Contract = strings.Replace(o.Contract, "expires: 10m", "expires: 11m", 1)
		})
	}},
	{"a contract, rehashed", audit.OperationMismatch, func(d *tamperedLog) events.Position {
		editEvent(d, "", func(_ *event, o *events.OperationRegistered) {
			o.Contract = strings.Replace(o.Contract, "expires: 10m", "expires: 11m", 1)
			o.Digest = rehearsal.Contract(o.Contract).Digest
		})
		i, j := findEvent[events.Prepared](d, d.sent, 0)
		return position(i, j)
	}},
	{"a contract that does not compile", audit.RulesInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, o *events.OperationRegistered) { o.Contract = "name: charge" })
	}},
	{"a contract under another name", audit.OperationMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(ev *event, _ *events.OperationRegistered) { ev.Operation = "other" })
	}},
	{"a contract is registered twice", audit.DuplicateOperation, func(d *tamperedLog) events.Position { return duplicateEvent[events.OperationRegistered](d, "") }},
	{"a contract is used after its retirement", audit.Unauthorized, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Settled](d, d.early, 0)
		d.appendEvent(i, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Operation: "charge", Data: events.OperationRetired{Version: 1}})
		i, j := findEvent[events.Prepared](d, d.sent, 0)
		return position(i, j)
	}},
	{"a principal is missing", audit.Unauthorized, func(d *tamperedLog) events.Position {
		editEvent(d, "", func(_ *event, a *events.AccessChanged) {
			var users []events.User
			for _, u := range a.Users {
				if u.Principal != "producer" || u.Tenant != "main" {
					users = append(users, u)
				}
			}
			a.Users = users
		})
		return d.findFirstEvent(func(ev *event) bool { return ev.Actor == rehearsal.Producer.Actor() })
	}},
	{"a principal is listed twice", audit.RulesInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, a *events.AccessChanged) {
			a.Users = append(a.Users[:len(a.Users):len(a.Users)], a.Users[0])
		})
	}},
	{"two principals share an identity", audit.RulesInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, a *events.AccessChanged) {
			a.Users = slices.Clone(a.Users)
			a.Users[0].ID = a.Users[1].PublicKey
		})
	}},
	{"two users share a key", audit.RulesInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(_ *event, a *events.AccessChanged) {
			a.Users = slices.Clone(a.Users)
			a.Users[0].ID, a.Users[0].PublicKey = a.Users[0].PublicKey, a.Users[1].PublicKey
		})
	}},
	{"a binding outlives its user", audit.Unauthorized, func(d *tamperedLog) events.Position {
		editEvent(d, "", func(_ *event, a *events.AccessChanged) {
			a.Users = slices.Clone(a.Users)
			for i := range a.Users {
				a.Users[i].ExpiresAt = d.State.Effect(d.sent).CreatedAt.Add(time.Second)
			}
		})
		i, j := findEvent[events.Prepared](d, d.sent, 0)
		return position(i, j)
	}},
	{"a name is used after its reassignment", audit.Unauthorized, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Settled](d, d.early, 0)
		users := rehearsal.Users()
		for i := range users {
			if users[i].Principal == "producer" && users[i].Tenant == "main" {
				users[i].PublicKey, _ = rehearsal.Key(aggregate.Caller{Tenant: "main", Principal: "somebody"}).PublicKey()
			}
		}
		d.appendEvent(i, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.AccessChanged{Revision: 2, Users: users}})
		i, j := findEvent[events.RunFinished](d, "", 0)
		return position(i, j)
	}},
	{"the rules changed by a user", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(ev *event, _ *events.PolicyChanged) { ev.Actor = rehearsal.Operator.Actor() })
	}},
}
