package natsserver

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NATS account names. LedgerAccount contains the streams, and UsersAccount contains the users.
const (
	LedgerAccount = "EFFECTD"
	UsersAccount  = "EFFECTD_USERS"
)

// MaxPayload is the maximum size of a NATS message, in bytes. It is large enough for a 512 KiB log
// entry, and for a reply that contains all of the effects in such an entry.
const MaxPayload = 2 << 20

// allowedConnectionTypes lists the allowed connection types. Leaf node connections are excluded
// because the server does not check their queue groups or their cross-account reply subjects.
const allowedConnectionTypes = "STANDARD,WEBSOCKET"

// Layout is the input from which [Config] generates an external server's configuration.
type Layout struct {
	Users    []events.User
	Services map[Service]string // public keys
	// NextServices holds additional public keys that the server accepts while the service keys are
	// being rotated. It may be nil.
	NextServices map[Service]string
	StoreDir     string // if empty, the owner must set store_dir
	// Certificate and Key are paths of PEM files on the server's machine. If they are empty, the
	// owner must configure TLS.
	Certificate, Key string
	Accounts         Accounts

	// hasPublicExports lets every account import from the ledger's. The embedded server sets it,
	// because it has only effectd's accounts, and adds those of auditors while it runs.
	hasPublicExports bool
}

// Config returns a configuration for an external NATS server with the same accounts, users and
// permissions as the embedded server.
func Config(l Layout) (string, error) {
	members, err := l.members()
	if err != nil {
		return "", err
	}
	var b strings.Builder
	b.WriteString(globalAccountWarning)
	fmt.Fprintf(&b, "# NATS server configuration for effectd.\n# Add your own listen and cluster settings.\nmax_payload: %d\n\n", MaxPayload)
	b.WriteString(formatTLSBlock(l))
	b.WriteString("jetstream {\n")
	b.WriteString("  # Sync every log entry to disk before acknowledging it.\n  sync_interval: always\n")
	if l.Accounts.Domain != "" {
		fmt.Fprintf(&b, "  domain: %q\n", l.Accounts.Domain)
	}
	if l.StoreDir != "" {
		fmt.Fprintf(&b, "  store_dir: %s\n", strconv.Quote(l.StoreDir))
	} else {
		b.WriteString("  # Set store_dir. Otherwise, the streams are stored in the temporary directory.\n  # store_dir: /var/lib/nats\n")
	}
	b.WriteString("}\n\n")
	b.WriteString(l.formatAccountsBlock(members))
	return b.String(), nil
}

// pullThreshold is how long the server forwards messages to a silent pull of ten minutes at most.
// After it, the server counts them as delivered and drops them. It must not be much longer, because
// each pull of a reader that keeps its inbox stays in memory for up to twice this time.
const pullThreshold = 11 * time.Minute

// A serviceExport is a service that the ledger's account exports.
type serviceExport struct {
	subject   string
	stream    bool   // allows more than one reply
	threshold string // response threshold; if empty, the server's two-minute default applies
}

// exports returns the services that the ledger's account exports to users. A user's permissions
// further restrict which of these services that user can call.
func exports() []serviceExport {
	out := []serviceExport{
		{subject: wire.RequestPrefix + ">"}, // the intake stream stores these requests
		{subject: ProbeInbox + "*"},
		{subject: jetStreamAPI + "INFO"},
		{subject: jetStreamAPI + "STREAM.NAMES"},
		{subject: jetStreamAPI + "STREAM.LIST"},
	}
	for _, s := range auditedStreams {
		out = append(out,
			serviceExport{subject: jetStreamAPI + "STREAM.INFO." + s},
			serviceExport{subject: jetStreamAPI + "STREAM.MSG.GET." + s},
			serviceExport{subject: jetStreamAPI + "DIRECT.GET." + s, stream: true},
			serviceExport{subject: jetStreamAPI + "DIRECT.GET." + s + ".>"},
			serviceExport{subject: jetStreamAPI + "CONSUMER.NAMES." + s},
			serviceExport{subject: jetStreamAPI + "CONSUMER.LIST." + s},
		)
		out = append(out, consumerExports(s)...)
	}
	return append(out, consumerExports(wire.DenialStream)...)
}

// streamExports lists the subjects in the ledger's account that users can subscribe to. The export
// is one-way, so a message that a user publishes on one of these subjects never reaches the
// ledger's account.
var streamExports = []string{eventSubjects}

// consumerExports returns the exports needed to read a stream through its consumers. The
// acknowledgement "+NXT" is a pull too.
func consumerExports(stream string) []serviceExport {
	return []serviceExport{
		{subject: jetStreamAPI + "CONSUMER.INFO." + stream + ".*"},
		{subject: jetStreamAPI + "CONSUMER.MSG.NEXT." + stream + ".*", stream: true, threshold: pullThreshold.String()},
		{subject: jetStreamAck + stream + ".*.>", stream: true, threshold: pullThreshold.String()},
	}
}

// formatTLSBlock returns the tls block for client connections.
func formatTLSBlock(l Layout) string {
	if l.Certificate == "" {
		return "# Without TLS, traffic from other machines can be read and modified.\n# tls { cert_file: \"server.pem\", " +
			"key_file: \"server.key\" }\n\n"
	}
	return fmt.Sprintf("tls {\n  cert_file: %s\n  key_file: %s\n}\n\n", strconv.Quote(l.Certificate), strconv.Quote(l.Key))
}

// formatAccountsBlock returns the `accounts` block of a server configuration. The embedded server
// calls it with an empty list of members.
func (l Layout) formatAccountsBlock(members []member) string {
	return "accounts {\n" + l.formatAccountDefinitions(members) + "}\n"
}

// formatAccountDefinitions returns the account definitions that go inside the `accounts` block.
func (l Layout) formatAccountDefinitions(members []member) string {
	ledger, users := l.Accounts.names()
	importers := ", accounts: [" + users + "]"
	if l.hasPublicExports {
		importers = ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "  %s {\n    jetstream: enabled\n    exports: [\n", ledger)
	for _, e := range l.exports() {
		fmt.Fprintf(&b, "      {service: %s%s", strconv.Quote(e.subject), importers)
		if e.stream {
			b.WriteString(", response_type: stream")
		}
		if e.threshold != "" {
			fmt.Fprintf(&b, ", threshold: %q", e.threshold)
		}
		b.WriteString("}\n")
	}
	for _, subject := range streamExports {
		fmt.Fprintf(&b, "      {stream: %s%s}\n", strconv.Quote(subject), importers)
	}
	b.WriteString("    ]\n")
	writeMembers(&b, ledger, members)
	fmt.Fprintf(&b, "  }\n  %s {\n    imports: [\n", users)
	for _, e := range l.exports() {
		fmt.Fprintf(&b, "      {service: {account: %s, subject: %s}}\n", ledger, strconv.Quote(e.subject))
	}
	for _, subject := range streamExports {
		fmt.Fprintf(&b, "      {stream: {account: %s, subject: %s}}\n", ledger, strconv.Quote(subject))
	}
	b.WriteString("    ]\n")
	writeMembers(&b, users, members)
	b.WriteString("  }\n")
	return b.String()
}

func writeMembers(b *strings.Builder, account string, members []member) {
	if len(members) == 0 {
		return
	}
	b.WriteString("    users: [\n")
	for _, m := range members {
		if m.account == account {
			b.WriteString(formatUserConfig(m.comment, m.publicKey, m.permissions))
		}
	}
	b.WriteString("    ]\n")
}

func formatUserConfig(comment, publicKey string, p Permissions) string {
	perms := p.toServerPermissions()
	var b strings.Builder
	fmt.Fprintf(&b, "      # %s\n      {nkey: %s, allowed_connection_types: [%s], permissions: {\n", comment, publicKey, allowedConnectionTypes)
	for _, side := range []struct {
		name  string
		lists map[string][]string
	}{
		{"publish", map[string][]string{"allow": perms.Publish.Allow, "deny": perms.Publish.Deny}},
		{"subscribe", map[string][]string{"allow": perms.Subscribe.Allow, "deny": perms.Subscribe.Deny}},
	} {
		fmt.Fprintf(&b, "        %s: {", side.name)
		for _, list := range []string{"allow", "deny"} {
			if len(side.lists[list]) > 0 {
				fmt.Fprintf(&b, "%s: [%s] ", list, quoteSubjects(side.lists[list]))
			}
		}
		b.WriteString("}\n")
	}
	b.WriteString("      }}\n")
	return b.String()
}

func quoteSubjects(subjects []string) string {
	out := make([]string, len(subjects))
	for i, s := range subjects {
		out[i] = strconv.Quote(s)
	}
	return strings.Join(out, ", ")
}
