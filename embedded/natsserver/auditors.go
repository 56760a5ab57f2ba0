package natsserver

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// relayPrefix is prepended to an auditor's requests about shared consumers when they leave the
// auditor's account, so that JetStream does not see them.
const relayPrefix = "effects.auditors."

// replyThreshold is how long the server forwards the reply to an auditor's API request, which may wait
// for its effect. It must not be much longer, because its timer keeps a stopped server in memory.
const replyThreshold = wire.MaxWait + time.Minute

// gatedSubjects returns the subjects on which the [consumerGate] answers auditors.
func gatedSubjects() (subjects []string) {
	for verb := range consumerVerbs {
		subjects = append(subjects, consumerAPI+verb+".>")
	}
	return subjects
}

// pullSubjects returns the subjects that pull from a consumer of the feed, and acknowledge. The
// embedded server issues only this form of the acknowledgement subject.
func pullSubjects(consumer string) []string {
	return []string{consumerAPI + "MSG.NEXT." + wire.FeedStream + "." + consumer, jetStreamAck + wire.FeedStream + "." + consumer + ".>"}
}

// directSubjects returns what an auditor of the embedded server may publish to another account
// unchanged. It includes the state of every consumer that the auditor can list.
func directSubjects(u events.User) []string {
	subjects := PermissionsOf(u).Publish
	for _, stream := range auditedStreams {
		info := consumerAPI + "INFO." + stream + "."
		subjects = slices.DeleteFunc(subjects, func(s string) bool { return strings.HasPrefix(s, info) })
		subjects = append(subjects, info+"*")
	}
	return subjects
}

// hasOwnAccount reports whether the embedded server lets a user manage shared consumers, and
// therefore keeps the user out of the users' account.
func hasOwnAccount(u events.User) bool { return u.Role == events.RoleAuditor && u.ReadsLog() }

// embeddedPermissionsOf returns a user's permissions on the embedded server.
func embeddedPermissionsOf(u events.User) Permissions {
	p := PermissionsOf(u)
	if hasOwnAccount(u) {
		p.Publish = slices.Concat(directSubjects(u), gatedSubjects(), pullSubjects("*"))
		// Many connectors cannot set an inbox prefix. No reply to another user enters this account.
		p.Subscribe = append(p.Subscribe, wire.InboxPrefix+">")
	}
	return p
}

// auditorAccounts gives each auditor of one running server an account that imports only the
// subjects that this auditor may publish (invariant N10). The imports depend on the auditor's name
// alone, so no change of the user list can outdate them. A name's next user gets another account,
// because replies to the former user may still arrive (invariant N5).
type auditorAccounts struct {
	server *server.Server
	ledger *server.Account
	users  *server.Account // has the API
	// routes passes on the pulls and acknowledgements of shared consumers. It is not the ledger's
	// account, because the server compares each message of an account with all of its mappings.
	routes *server.Account

	mu     sync.Mutex
	byName map[string]*server.Account
}

func newAuditorAccounts(s *server.Server) (*auditorAccounts, error) {
	ledger, err := s.LookupAccount(LedgerAccount)
	if err != nil {
		return nil, err
	}
	users, err := s.LookupAccount(UsersAccount)
	if err != nil {
		return nil, err
	}
	routes, err := s.RegisterAccount("EFFECTD_ROUTES")
	if err != nil {
		return nil, err
	}
	err = errors.Join(users.AddServiceExport(wire.APIPrefix+">", nil),
		users.SetServiceExportResponseThreshold(wire.APIPrefix+">", replyThreshold),
		users.AddServiceExportWithResponse(monitorSubject, server.Streamed, nil))
	for _, subject := range gatedSubjects() {
		err = errors.Join(err, ledger.AddServiceExport(relayPrefix+subject, nil))
	}
	for _, subject := range pullSubjects("*") {
		err = errors.Join(err, routes.AddServiceExportWithResponse(relayPrefix+subject, server.Streamed, nil),
			routes.SetServiceExportResponseThreshold(relayPrefix+subject, pullThreshold),
			routes.AddServiceImport(ledger, subject, subject))
	}
	return &auditorAccounts{server: s, ledger: ledger, users: users, routes: routes, byName: map[string]*server.Account{}}, err
}

// accountOf returns an auditor's account, which it creates on first use.
func (a *auditorAccounts) accountOf(u events.User) (*server.Account, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	name := "EFFECTD_AUDITOR_" + wire.NameOf(u.Tenant, u.Principal) + "_" + u.Identity()
	if account := a.byName[name]; account != nil {
		return account, nil
	}
	account, err := a.server.RegisterAccount(name)
	if err != nil {
		return nil, err
	}
	for _, subject := range directSubjects(u) {
		exporter := a.ledger
		if subject == monitorSubject || strings.HasPrefix(subject, wire.APIPrefix) {
			exporter = a.users
		}
		err = errors.Join(err, account.AddServiceImport(exporter, subject, subject))
	}
	for _, subject := range gatedSubjects() {
		err = errors.Join(err, account.AddServiceImport(a.ledger, subject, relayPrefix+subject))
	}
	for _, subject := range pullSubjects("*") {
		err = errors.Join(err, account.AddServiceImport(a.routes, subject, relayPrefix+subject))
	}
	for _, subject := range streamExports {
		err = errors.Join(err, account.AddStreamImport(a.ledger, subject, ""))
	}
	if err != nil {
		return nil, err
	}
	a.byName[name] = account
	return account, nil
}
