package natsserver

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// AllOperations is the wildcard that lets an executor run every operation of its tenant.
const AllOperations = "*"

// These subjects are defined here because the `wire` package does not define them.
const (
	eventSubjects      = wire.FeedPrefix + ">"
	deniedSubjects     = wire.DeniedPrefix + ">"
	sealedSubjects     = wire.PayloadPrefix + ">"
	monitorSubject     = "$SRV.>"
	jetStreamAPI       = "$JS.API."
	consumerAPI        = jetStreamAPI + "CONSUMER."
	jetStreamAck       = "$JS.ACK."
	jetStreamSnapshots = "$JS.SNAPSHOT.>" // stream backup and restore
)

// auditedStreams are the streams that an auditor may read, across all tenants.
var auditedStreams = []string{wire.LogStream, wire.FeedStream, wire.HeadStream}

// AuditedBy returns the streams that an auditor is allowed to read. An auditor without access to
// the log can read only the signed heads, because log entries and feed events contain payloads.
func AuditedBy(u events.User) []string {
	if u.ReadsLog() {
		return auditedStreams
	}
	return []string{wire.HeadStream}
}

// Permissions lists the subjects that a connection may use. All others are denied. An entry of the
// form "subject queue" allows a subscription only in that queue group.
type Permissions struct {
	Publish   []string
	Subscribe []string
}

// Verbs returns the verbs that a role may call, or nil for an unknown role.
func Verbs(role events.Role) (allowed []wire.Verb) {
	for _, v := range wire.Verbs() {
		if v.Spec().Allows(role) {
			allowed = append(allowed, v)
		}
	}
	return allowed
}

// PermissionsOf returns a user's NATS permissions (see specification sections 6 and 12). A user
// with an unknown role does not have any permissions.
func PermissionsOf(u events.User) Permissions {
	allowed := Verbs(u.Role)
	if len(allowed) == 0 {
		return Permissions{}
	}
	p := Permissions{
		Publish:   []string{monitorSubject},
		Subscribe: []string{wire.Inbox(u.Tenant, u.Principal) + ".>"},
	}
	for _, v := range allowed {
		if u.ReadsLog() || !v.Spec().ExposesLog {
			p.Publish = append(p.Publish, wire.APISubject(u.Tenant, u.Principal, v))
		}
	}
	switch u.Role {
	case events.RoleProducer:
		p.Publish = append(p.Publish, wire.RequestsSubject(u.Tenant, u.Principal))
	case events.RoleOperator:
		p.Publish = append(p.Publish, consumerReadSubjects(wire.DenialStream, DenialConsumer(u.Tenant, u.Principal))...)
	case events.RoleAuditor:
		p.Publish = append(p.Publish, auditorSubjects(AuditConsumer(u.Tenant, u.Principal), AuditedBy(u))...)
		p.Publish = append(p.Publish, consumerReadSubjects(wire.DenialStream, DenialConsumer(u.Tenant, u.Principal))...)
		if u.ReadsLog() {
			p.Subscribe = append(p.Subscribe, eventSubjects)
		}
	case events.RoleExecutor:
		p.Publish = append(p.Publish, serviceInbox(Dispatch)+".>")
		for _, op := range u.Operations {
			// Require all executors to use the same queue group. Otherwise, two plain subscribers
			// or two different groups would both receive the request, and the effect would be
			// executed twice.
			p.Subscribe = append(p.Subscribe, wire.ExecSubject(u.Tenant, events.OperationName(op))+" "+wire.ExecQueue)
			p.Publish = append(p.Publish, wire.AuthoritySubject(u.Tenant, events.OperationName(op)))
			if name := events.OperationName(op); name == wire.GuardOperation || name == wire.GuardAllowedOperation {
				p.Subscribe = append(p.Subscribe, wire.GuardSubject(u.Tenant, name, "*")+" "+wire.ExecQueue)
			}
		}
	}
	return p
}

// These are the name prefixes of the per-user consumers. effectd creates such a consumer when its
// user is added, and deletes it when the user is removed.
const (
	AuditConsumers  = "audit-"
	DenialConsumers = "denials-"
)

// AuditConsumer returns the name of the durable consumer that effectd creates for an auditor on
// each of [auditedStreams].
func AuditConsumer(t events.Tenant, p events.Principal) string {
	return AuditConsumers + wire.NameOf(t, p)
}

// DenialConsumer returns the name of the durable consumer that effectd creates on the denial stream
// for an operator or auditor. The consumer shows only the denials of the user's tenant. To enforce
// that filter, users are not given any other way to read the stream.
func DenialConsumer(t events.Tenant, p events.Principal) string {
	return DenialConsumers + wire.NameOf(t, p)
}

// consumerReadSubjects returns the subjects needed to read through one consumer.
func consumerReadSubjects(stream, consumer string) []string {
	return []string{
		jetStreamAPI + "CONSUMER.INFO." + stream + "." + consumer,
		jetStreamAPI + "CONSUMER.MSG.NEXT." + stream + "." + consumer,
		jetStreamAck + stream + "." + consumer + ".>",
	}
}

// auditorSubjects returns an auditor's JetStream API subjects, all of which are read-only.
func auditorSubjects(consumer string, streams []string) []string {
	out := []string{jetStreamAPI + "INFO", jetStreamAPI + "STREAM.NAMES", jetStreamAPI + "STREAM.LIST"}
	for _, s := range streams {
		out = append(out,
			jetStreamAPI+"STREAM.INFO."+s,
			jetStreamAPI+"STREAM.MSG.GET."+s,
			jetStreamAPI+"DIRECT.GET."+s,
			jetStreamAPI+"DIRECT.GET."+s+".>",
			jetStreamAPI+"CONSUMER.NAMES."+s,
			jetStreamAPI+"CONSUMER.LIST."+s,
		)
		out = append(out, consumerReadSubjects(s, consumer)...)
	}
	return out
}

// toServerPermissions converts p to the server's type. An empty list becomes an explicit deny-all,
// because the server treats an empty subscribe list as allow-all.
func (p Permissions) toServerPermissions() *server.Permissions {
	out := &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: append([]string{}, p.Publish...)},
		Subscribe: &server.SubjectPermission{Allow: append([]string{}, p.Subscribe...)},
	}
	if len(p.Publish) == 0 {
		out.Publish.Deny = []string{">"}
	}
	if len(p.Subscribe) == 0 {
		out.Subscribe.Deny = []string{">"}
	}
	return out
}
