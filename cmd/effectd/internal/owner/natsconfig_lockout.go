package owner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
)

// isOnExternalServer reports whether external servers may already be serving the ledger. That is not
// the case before init has finished, or while a lost ledger is being restored.
func isOnExternalServer(h *home.Home) bool {
	_, unfinished := home.Open(h.Dir(), "")
	restoration, _ := h.Restoration() // an unreadable file is reported with the settings
	return h.Elsewhere() && unfinished == nil && (restoration == nil || restoration.Confirmed)
}

// findLockedOutUsers returns a warning if a server configuration with the list's users omits a user
// in the log, or if that could not be checked.
func findLockedOutUsers(h *home.Home, list userList) []string {
	if list.unchecked != nil {
		return []string{fmt.Sprintf("the configuration was not compared with the log (%v), so it locks out any user or key that was added "+
			"on another node; if there are other nodes, run this command on one that is running", list.unchecked)}
	}
	var names []string
	for _, logged := range list.logged {
		name := events.ActorOf(logged.Tenant, logged.Principal)
		if !slices.ContainsFunc(list.users, func(u events.User) bool {
			return events.ActorOf(u.Tenant, u.Principal) == name && u.Role == logged.Role && (u.PublicKey == logged.PublicKey || u.FormerKey == logged.PublicKey)
		}) {
			names = append(names, string(name))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the configuration locks out %s, because %s differs from the log; unless you intend that, first run: effectd policy fetch",
		strings.Join(names, ", "), h.UsersFile())}
}

// findLockedOutNode returns a warning for each way in which the layout does not fit the directory's
// node or the streams that already exist.
func (c *NATSConfigCmd) findLockedOutNode(h *home.Home, l natsserver.Layout) (warnings []string) {
	add := func(applies bool, warning string) {
		if applies {
			warnings = append(warnings, warning)
		}
	}
	node, isExternal := connect.ExternalNode(h)
	isComplete := !c.AccountsOnly && !c.NSC
	add(node.LedgerKey != "" && node.LedgerKey != l.Services[natsserver.Ledger] && node.LedgerKey != l.NextServices[natsserver.Ledger],
		"the configuration locks out the running node, which uses the key "+node.LedgerKey+"; check --nkey, or after a rotation, first restart every node")
	add(node.Creds != "" && !c.NSC, "the running node uses --creds, and this configuration is not for operator mode; pass --nsc")
	add(node.JSDomain != "" && node.JSDomain != c.JSDomain, "the running node uses the JetStream domain "+node.JSDomain+"; pass it with --js-domain")
	add(isComplete && l.Certificate == "" && (node.TLSCA != "" || node.ClientCert != "" || strings.Contains(node.NATSURL, "tls://")),
		"the running node uses TLS, but "+h.ConfigFile()+" names no certificate; keep the tls block of the servers' current configuration")
	add(isComplete && c.Store == "" && (isExternal || isOnExternalServer(h)),
		"the configuration has no store_dir, so a server that restarts with it does not find the log; pass the same --store as before")
	return warnings
}
