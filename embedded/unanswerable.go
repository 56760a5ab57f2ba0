package embedded

import (
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// denyUnanswerable records a command that was dropped because it has no usable reply subject. Its
// sender gets no error, so the denial is the only sign that the work was not done.
func (n *Node) denyUnanswerable(r endpoint.Request) {
	isCommand := n.handlers.commands[r.Verb] != nil || r.Verb == wire.LedgerUpgrade || r.Verb == wire.ArchiveRun
	// Every node receives the message, and the roster identifies a request by its reply subject.
	isResponsible := !n.connections.IsShared() || n.ledger.IsLeader() && n.ledger.Distrusted() == ""
	if !isCommand || !isResponsible {
		return
	}
	message := "the message has no reply subject in the inbox " + wire.Inbox(r.Tenant, r.Principal) + ", so it was ignored; " +
		"send it as a NATS request with that inbox prefix"
	if r.Verb == wire.EffectSubmit {
		message += ", or queue it on " + wire.RequestsSubject(r.Tenant, r.Principal)
	}
	n.queue.denials.Note(r, wire.NewError(wire.InvalidRequest, message))
}
