package natsserver

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

// Accounts specifies how effectd's accounts fit into an existing NATS installation.
type Accounts struct {
	Ledger string // account that contains the streams; defaults to [LedgerAccount]
	Users  string // account that contains the users; defaults to Ledger + "_USERS"
	Domain string // JetStream domain of the servers, if they have one
}

func (a Accounts) names() (ledger, users string) {
	ledger = cmp.Or(a.Ledger, LedgerAccount)
	return ledger, cmp.Or(a.Users, ledger+"_USERS")
}

var (
	accountNamePattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,127}$`)
	// configKeywords lists the words that a server's configuration parser treats as keywords rather
	// than names.
	configKeywords = []string{"true", "false", "on", "off", "yes", "no", "include"}
)

// Validate checks that the names are usable and distinct.
func (a Accounts) Validate() error {
	ledger, users := a.names()
	for _, name := range []string{ledger, users} {
		if !accountNamePattern.MatchString(name) || slices.Contains(configKeywords, strings.ToLower(name)) {
			return fmt.Errorf("account name %q: must be a letter followed by up to 127 characters from A-Z a-z 0-9 - _, "+
				"and must not be a NATS configuration keyword", name)
		}
	}
	if strings.EqualFold(ledger, users) {
		return fmt.Errorf("both accounts are named %s; use different names, because users who share an account with the "+
			"streams could write to the log", ledger)
	}
	return natsconn.Settings{Domain: a.Domain}.Validate()
}

// qualifyWithDomain returns the domain-qualified form of a JetStream API subject. It returns false
// for other subjects, or if no domain is configured.
func (a Accounts) qualifyWithDomain(subject string) (string, bool) {
	call, ok := strings.CutPrefix(subject, jetStreamAPI)
	return "$JS." + a.Domain + ".API." + call, ok && a.Domain != ""
}

// withDomain adds the domain-qualified form of each JetStream API subject to p. Both forms are
// needed, because a server may map one to the other before it checks permissions.
func (a Accounts) withDomain(p Permissions) Permissions {
	for _, subject := range p.Publish {
		if other, ok := a.qualifyWithDomain(subject); ok {
			p.Publish = append(p.Publish, other)
		}
	}
	return p
}

// exports returns the result of [exports], plus the domain-qualified form of each JetStream API
// subject.
func (l Layout) exports() []serviceExport {
	all := exports()
	for _, e := range all {
		if other, ok := l.Accounts.qualifyWithDomain(e.subject); ok {
			e.subject = other
			all = append(all, e)
		}
	}
	return all
}

// A member is a user or service key that a server must accept, together with its permissions.
type member struct {
	account     string
	name        string
	comment     string
	publicKey   string
	permissions Permissions
	user        events.Actor // empty for a service
	grant       string       // the user properties from which the permissions are derived
	former      bool         // whether publicKey is the user's previous key
}

// members validates the layout and returns all of its keys with their permissions, starting with
// the key of the [Ledger] service. Every configuration format is generated from this list.
func (l Layout) members() (all []member, err error) {
	if err := cmp.Or(CheckUsers(l.Users), l.Accounts.Validate()); err != nil {
		return nil, err
	}
	ledger, users := l.Accounts.names()
	for _, s := range Services() {
		m := member{account: ledger, name: string(s), comment: "effectd " + string(s), publicKey: l.Services[s],
			permissions: l.Accounts.withDomain(PermissionsOfService(s))}
		if m.publicKey == "" {
			return nil, fmt.Errorf("nats configuration: missing public key for service %s", s)
		}
		if s.account() == UsersAccount {
			m.account = users
		}
		all = append(all, m)
		m.publicKey = l.NextServices[s]
		if m.publicKey != "" {
			m.comment += ", next key"
			all = append(all, m)
		}
	}
	for _, u := range l.Users {
		m := member{account: users, name: string(u.Tenant) + "." + string(u.Principal), comment: fmt.Sprintf("%s/%s, %s", u.Tenant, u.Principal, u.Role),
			publicKey: u.PublicKey, permissions: l.Accounts.withDomain(PermissionsOf(u)), user: events.ActorOf(u.Tenant, u.Principal),
			grant: fmt.Sprintf("%s %t %s", u.Role, u.ReadsLog(), slices.Sorted(slices.Values(u.Operations)))}
		if !u.ReadsLog() {
			m.comment += " without log access"
		}
		all = append(all, m)
		if u.FormerKey != "" {
			m.publicKey, m.former = u.FormerKey, true
			m.comment += ", previous key; regenerate this file after " + u.FormerUntil.String()
			all = append(all, m)
		}
	}
	return all, nil
}

// requirementsComment returns a configuration comment that lists the settings that an existing
// server must have.
func (l Layout) requirementsComment() string {
	domain := ""
	if l.Accounts.Domain != "" {
		domain = fmt.Sprintf(", domain: %q", l.Accounts.Domain)
	}
	return fmt.Sprintf("# Every server needs these settings (higher limits also work):\n#   jetstream { sync_interval: "+
		"always%s }\n#   max_payload: %d\n# A change of sync_interval needs a restart. A reload does not apply it.\n", domain, MaxPayload)
}

// globalAccountWarning begins each configuration. A server enables JetStream for its global account
// only if it starts without other accounts.
const globalAccountWarning = `# WARNING: if a server's application is not in a named account (no accounts block, or only a system account),
# do not add this file yet. Clients without credentials would be refused, and after the next restart, the
# application's own streams would answer "JetStream not enabled for account". First move its users and streams
# into an account: see "A server without accounts" in docs/reference/nats-servers.md.
#
`

// AccountsConfig returns only the two account definitions from [Config], for insertion into the
// accounts block of an existing configuration.
func AccountsConfig(l Layout) (string, error) {
	members, err := l.members()
	if err != nil {
		return "", err
	}
	return globalAccountWarning + "# effectd's NATS accounts. Include this file inside your accounts block: accounts { include effectd-accounts.conf }\n" +
		"# Do not use either of these names for another account, because the later definition would replace the earlier one.\n" +
		"# When you first add this file, reload each server twice, or restart it. Before 2.15.4, one reload does not activate the imports.\n" +
		l.requirementsComment() + l.formatAccountDefinitions(members), nil
}
