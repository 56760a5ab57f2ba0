// Package connect finds a ledger and connects to it as one of its users.
package connect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
)

// A Target identifies a ledger and a user. Its fields correspond to the command-line connection
// flags.
type Target struct {
	Data     string            // the data directory; ignored if NATS and NKey are set
	As       string            // the user to act as, written as NAME or TENANT/NAME
	NATS     string            // URL of a NATS server
	NKey     string            // path of the file that contains the user's nkey seed
	Settings natsconn.Settings // overrides the connection settings of the local node
	Context  string            // the NATS context that the fields above came from, if any
	API      API
	// Archive is the directory of archived entries. By default, it is taken from the data
	// directory's settings, or else from the log.
	Archive string
	// OnFallback, if set, is called when archived entries are read through the ledger although
	// their files were expected to be readable.
	OnFallback func(cause error)
	// IsOwner allows reading the log of a running node without an auditor's key, as
	// [offline.OpenLogAsOwner] does. The log may then end before the node's anchor.
	IsOwner bool
}

// splitUser splits [Target.As] into a tenant and a user name. If either part is omitted, it is
// returned as an empty string.
func (t Target) splitUser() (tenant events.Tenant, name string) {
	if tenant, name, ok := strings.Cut(t.As, "/"); ok {
		return events.Tenant(tenant), name
	}
	return "", t.As
}

// Tenant returns the user's tenant, or the default tenant if none was specified.
func (t Target) Tenant() events.Tenant {
	tenant, name := t.splitUser()
	if t.API.URL != "" {
		who, _ := t.resolveTokenIdentity() // any error is reported later, when the command connects
		tenant = cmp.Or(who.Tenant, tenant)
	}
	if tenant == "" && name != "" && !t.IsRemote() {
		tenant = t.localTenantOf(name)
	}
	return cmp.Or(tenant, home.DefaultTenant)
}

// localTenantOf returns the tenant of a user in the data directory, or "".
func (t Target) localTenantOf(name string) events.Tenant {
	h, err := home.Open(t.Data, "")
	if err != nil {
		return ""
	}
	u, _ := findUser(h, name, "")
	return u.Tenant
}

// Identity returns the identity to connect with. If the target does not specify a user, Identity
// selects one with the given role.
//
// If no node has published its address in the data directory, the error matches [ErrNotRunning]. In
// that case, the returned identity is still filled in, except for the node's address and
// certificate.
func (t Target) Identity(role events.Role) (who Identity, err error) {
	if err := t.Settings.Validate(); err != nil {
		return who, clierr.Usage(err.Error(), "check --tls-cert, --tls-key and --js-domain")
	}
	t.NKey = cmp.Or(t.NKey, t.Settings.Creds)
	switch {
	case t.API.URL != "" || t.API.TokenFile != "":
		who, err = t.resolveTokenIdentity()
	case t.NATS == "" && t.NKey == "":
		who, err = t.resolveLocalIdentity(role)
	case t.NATS == "" || t.NKey == "":
		err = clierr.Usage("--nats must be used together with either --nkey or --creds", "pass both a server URL and a key file, or "+
			"specify a data directory with --data DIR")
	default:
		_, name := t.splitUser()
		name = cmp.Or(name, strings.TrimSuffix(filepath.Base(t.NKey), filepath.Ext(t.NKey)))
		who = Identity{URL: t.NATS, SeedFile: t.NKey, Tenant: t.Tenant(), Principal: events.Principal(name), Context: t.Context}
	}
	if err == nil || errors.Is(err, ErrNotRunning) {
		who.Settings = t.Settings.Or(who.Settings)
		if t.Settings.CA != "" && who.Trust != nil {
			who.Trust.ServerName = "" // verify the certificate against the host name in the URL
		}
		trust, err := who.Settings.TLS(who.Trust)
		if err != nil {
			return Identity{}, err
		}
		who.Trust = trust
	}
	return who, err
}

// Dial connects as the user that [Target.Identity] selects.
func (t Target) Dial(role events.Role) (*client.Client, error) {
	who, err := t.Identity(role)
	if err != nil {
		return nil, err
	}
	return who.Dial()
}

// resolveLocalIdentity returns the identity of a user in the data directory, including the local
// node's address.
func (t Target) resolveLocalIdentity(role events.Role) (Identity, error) {
	h, err := home.Open(t.Data, "")
	if err != nil {
		return Identity{}, err
	}
	tenant, name := t.splitUser()
	u, err := findUser(h, cmp.Or(name, string(role)), tenant)
	if err != nil {
		return Identity{}, err
	}
	file := h.SeedFile(u)
	if file == "" { // KeyFile gives the reason, but parses the user list again
		file, err = h.KeyFile(u.Tenant, u.Principal)
	}
	if errors.Is(err, home.ErrNoKeyFile) {
		first := ""
		if node, err := Node(h); err == nil && node.Waits { // such a node changes no user
			first = "first run effectd ledger confirm-place or stop the node, and then "
		}
		return Identity{}, clierr.Hint(err, "copy the user's key there, or connect with --nats URL --nkey FILE; if the key is lost, %sreplace it: "+
			"effectd user rotate %s --tenant %s --data %s", first, u.Principal, u.Tenant, hint.Quote(h.Dir()))
	}
	if err != nil {
		return Identity{}, err
	}
	who := Identity{SeedFile: file, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role, Dir: h.Dir()}
	node, err := Node(h)
	creds := natsconn.CredsFile(file)
	if _, missing := os.Stat(creds); node.Creds != "" || err != nil && missing == nil {
		who.Settings.Creds = creds
	}
	if err != nil {
		return who, err
	}
	who.URL, who.Settings.Domain = node.NATSURL, node.JSDomain
	who.Trust, err = node.TLS()
	return who, err
}

// ExplainDenial adds a hint to the error if the NATS server denied a request because the target's
// user does not have the given role. It returns any other error unchanged.
func (t Target) ExplainDenial(role events.Role, err error) error {
	if t.API.URL != "" {
		return t.explainAPIError(role, err)
	}
	t.NKey = cmp.Or(t.NKey, t.Settings.Creds)
	if !errors.Is(err, client.ErrDenied) || t.As == "" && t.NKey == "" {
		return err
	}
	if t.Context != "" {
		return clierr.Hint(err, "this command requires the %s role; also make sure that the NATS context %s has the inbox prefix of the key's "+
			"owner, _INBOX.TENANT.USER, and that an external server has the permissions from this version's effectd nats-config", role, t.Context)
	}
	if t.NKey != "" {
		return clierr.Hint(err, "this command requires the %s role; also make sure that --as TENANT/NAME specifies the owner of the key, "+
			"and that an external server has the permissions from this version's effectd nats-config", role)
	}
	return clierr.Hint(err, "this command requires the %s role; pass --as %s", role, t.nameUserWithRole(role))
}

// nameUserWithRole returns the value of --as for a user with the role in the tenant of the target's
// user. The name is a placeholder if the data directory has no key of such a user.
func (t Target) nameUserWithRole(role events.Role) string {
	who, _ := t.resolveLocalIdentity(role) // the user has already connected
	tenancy := t.Tenancy(who.Tenant, role, events.InstantOf(time.Now()))
	name := cmp.Or(tenancy.Users[role], "NAME")
	if tenancy.Own == "" {
		return string(name)
	}
	return string(events.ActorOf(tenancy.Own, name))
}

// OpenLog opens the log through the NATS server or the running node. If no node is running, it
// reads the log directly from the data directory. The caller must call the returned function to
// close the log.
func (t Target) OpenLog(ctx context.Context) (eventlog.Log, func(), error) {
	if h, isLedgerKey := t.hasLedgerKey(); isLedgerKey && t.IsOwner {
		return Server{URL: t.NATS, NKey: t.NKey, Settings: t.Settings}.OpenLog(ctx, h)
	}
	log, closeLog, err := t.OpenLiveLog(ctx)
	if errors.Is(err, ErrNotRunning) && t.wasRestoredToServer() {
		return t.openLogWithoutKey(ctx, err)
	}
	if errors.Is(err, ErrNotRunning) {
		return offline.OpenLog(ctx, embedded.Options{Data: t.Data, Logger: slog.New(slog.DiscardHandler)})
	}
	if t.As == "" && (errors.Is(err, home.ErrNoKeyFile) || err != nil && t.lacksUserList()) {
		return t.openLogWithoutKey(ctx, err)
	}
	return log, closeLog, err
}

// hasLedgerKey reports whether the target names an external server, and the key with which the ledger
// of the data directory connects to it.
func (t Target) hasLedgerKey() (*home.Home, bool) {
	if t.NATS == "" || t.As != "" {
		return nil, false
	}
	h, err := home.Open(t.Data, "")
	if err == nil {
		h, err = home.Open(t.Data, h.LoadedConfigDir())
	}
	if err != nil {
		return nil, false
	}
	given, err := home.PublicKeyOf(cmp.Or(t.NKey, t.Settings.Creds))
	if err != nil {
		return nil, false
	}
	if own, _ := home.PublicKeyOf(LedgerKeyFile(h)); given == own {
		return h, true
	}
	// A restore can have used a key from outside the directory. Its user list is that of the log.
	users, err := h.Users()
	isUserKey := slices.ContainsFunc(users, func(u events.User) bool { return u.PublicKey == given })
	return h, err == nil && !isUserKey && t.wasRestoredToServer()
}

// wasRestoredToServer reports whether the data directory remembers the server to which its log was restored.
func (t Target) wasRestoredToServer() bool {
	h, err := home.Open(t.Data, "")
	if err != nil || !h.Elsewhere() {
		return false
	}
	restored, err := h.Restoration()
	return err == nil && restored != nil && restored.Server != ""
}

// lacksUserList reports whether the target is the data directory of a joined node without a list.
func (t Target) lacksUserList() bool {
	h, err := home.Open(t.Data, "")
	return !t.IsRemote() && t.NKey == "" && err == nil && !h.HoldsFiles()
}

// openLogWithoutKey opens the log of a data directory that has no auditor's key, as after a restore.
// It returns noKey if that is not possible.
func (t Target) openLogWithoutKey(ctx context.Context, noKey error) (eventlog.Log, func(), error) {
	h, err := home.Open(t.Data, "")
	if err != nil {
		return nil, nil, err
	}
	o := embedded.Options{Data: t.Data, NATS: t.Settings, Logger: slog.New(slog.DiscardHandler)}
	node, err := Node(h)
	switch isRunning := err == nil && home.Unlocked(h.Dir()) != nil; {
	case isRunning && node.External:
		o.NATSURL, o.NATS = node.NATSURL, t.Settings.Or(node.Settings())
	case isRunning && !t.IsOwner:
		return nil, nil, noKey
	case isRunning:
	case !h.Elsewhere():
		return offline.OpenLog(ctx, o)
	default:
		restored, err := h.Restoration()
		if err != nil || restored == nil || restored.Server == "" {
			return nil, nil, cmp.Or(err, noKey)
		}
		o.NATSURL = restored.Server
	}
	o.Config = cmp.Or(node.Config, h.LoadedConfigDir())
	o.NKeyFile = SeedFile(h, o.NATS)
	if o.NATSURL != "" && o.NKeyFile == "" {
		return nil, nil, noKey
	}
	return offline.OpenLogAsOwner(ctx, o)
}

// OpenLiveLog is like [Target.OpenLog], but returns [ErrNotRunning] if no node is running.
func (t Target) OpenLiveLog(ctx context.Context) (eventlog.Log, func(), error) {
	who, err := t.Identity(events.RoleAuditor)
	if err != nil {
		return nil, nil, err
	}
	who.Archive = t.Archive
	if who.Archive == "" && who.Dir != "" {
		who.Archive = ArchiveDir(who.Dir, "")
	}
	return who.openLog(ctx, "", func(c *client.Client) eventlog.Archive {
		return &fallbackArchive{ctx: ctx, files: archive.NewSegments(who.Archive), isChosen: who.Archive != "", readPage: c.LogRead, onFallback: t.OnFallback}
	})
}

// ArchiveDir returns the archive directory configured in a ledger's settings. It returns "" if none
// is configured or the settings cannot be read.
func ArchiveDir(data, config string) string {
	h, err := home.Open(data, config)
	if err != nil {
		return ""
	}
	c, _ := h.LoadConfig()
	return c.Archive.Dir
}

// LocalOperator returns the first of the default tenant's operators whose key is in the directory. If
// there is none, it returns the role's name, for which [Target.Identity] explains what is missing.
func LocalOperator(h *home.Home) (events.Principal, error) {
	users, err := h.Users()
	for _, u := range users {
		if _, err := h.KeyFile(u.Tenant, u.Principal); err == nil && u.Tenant == home.DefaultTenant && u.Role == events.RoleOperator {
			return u.Principal, nil
		}
	}
	return events.Principal(events.RoleOperator), err
}

// findUser returns the user with the given name. If there is no such user, it treats the name as a
// role and returns the only user with that role.
func findUser(h *home.Home, name string, tenant events.Tenant) (events.User, error) {
	users, err := h.Users()
	if err != nil {
		return events.User{}, err
	}
	found := matchUsers(users, name, tenant)
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		if !h.HoldsFiles() {
			return events.User{}, clierr.Usage(h.CheckUserList().Error(), "connect with --nats URL --nkey FILE, or copy your key to "+h.KeysDir()+
				" and run: effectd policy fetch --data "+hint.Quote(h.Dir()))
		}
		return events.User{}, clierr.Usage("no user "+name+" in "+h.Dir(), "effectd user list --data "+hint.Quote(h.Dir()))
	}
	return events.User{}, clierr.Usage("more than one user matches "+name, "specify one with --as TENANT/NAME"+describeCandidates(h, found))
}

// matchUsers returns the users with the name or, if there are none, with the role of that name.
func matchUsers(users []events.User, name string, tenant events.Tenant) []events.User {
	of := func(match func(events.User) bool) []events.User {
		return slices.DeleteFunc(slices.Clone(users), func(u events.User) bool {
			isInOtherTenant := tenant != "" && u.Tenant != tenant
			return isInOtherTenant || !match(u)
		})
	}
	found := of(func(u events.User) bool { return string(u.Principal) == name })
	if len(found) == 0 {
		found = of(func(u events.User) bool { return string(u.Role) == name })
	}
	return found
}

// describeCandidates names only the users whose key is in the directory, so that it reveals no other tenant.
func describeCandidates(h *home.Home, users []events.User) string {
	const maxNames = 10
	var names []string
	for _, u := range users {
		if h.SeedFile(u) != "" {
			names = append(names, string(events.ActorOf(u.Tenant, u.Principal)))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	if len(names) > maxNames {
		names = append(names[:maxNames], "and more (effectd user list)")
	}
	return "; you have the keys of " + strings.Join(names, ", ")
}
