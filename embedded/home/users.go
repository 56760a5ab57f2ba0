package home

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/nats-io/nkeys"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/natsconn"
)

// Errors returned by the methods that modify the user list.
var (
	// ErrUnknownUser is returned when the user does not exist.
	ErrUnknownUser = errors.New("unknown user")
	// ErrUserExists is returned when the principal is already in the user list.
	ErrUserExists = errors.New("user exists")
	// ErrLastOperator is returned when a removal would leave no operator to settle effects, revoke
	// permits or open tasks.
	ErrLastOperator = errors.New("the last operator")
	// ErrTableTooLong is returned when the user list does not fit in a log entry.
	ErrTableTooLong = errors.New("the user list is too large")
)

// MaxTable is the maximum encoded size of the user list in bytes. The list is stored in one entry,
// which must fit in one NATS message.
const MaxTable = natsserver.MaxPayload - 8<<10

const usersHeader = `# The users of this ledger. Changes take effect when effectd serve loads them into the log.
# Maintained by effectd user add, rotate and remove.
`

// NewUser describes a user to add.
type NewUser struct {
	Tenant     events.Tenant // defaults to "main"
	Principal  events.Principal
	Role       events.Role
	Operations []string       // operations that an executor may run
	PublicKey  string         // if empty, a key is generated and written to keys/
	Log        bool           // grant an auditor access to the log, as is the default in "main"
	NoLog      bool           // deny an auditor access to the log
	ExpiresAt  events.Instant // if 0, the user never expires
	Groups     []string       // the user's groups, which a policy can refer to in `@approvers`
	Email      string         // the address that identifies the user in single sign-on
}

type usersFile struct {
	Format int       `yaml:"format,omitempty"`
	Users  []userRow `yaml:"users"`
}

type userRow struct {
	Tenant      string   `yaml:"tenant"`
	Principal   string   `yaml:"principal"`
	Role        string   `yaml:"role"`
	PublicKey   string   `yaml:"public_key"`
	Email       string   `yaml:"email,omitempty"`
	Operations  []string `yaml:"operations,omitempty,flow"`
	Groups      []string `yaml:"groups,omitempty,flow"`
	Log         *bool    `yaml:"log,omitempty"`
	ID          string   `yaml:"user_id,omitempty"`
	ExpiresAt   string   `yaml:"expires_at,omitempty"`
	FormerKey   string   `yaml:"former_key,omitempty"`
	FormerUntil string   `yaml:"former_until,omitempty"`
}

// Users reads the user list, sorted by tenant and principal.
func (h *Home) Users() ([]events.User, error) {
	text, err := os.ReadFile(h.UsersFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read users: %w", err)
	}
	var file usersFile
	if err := h.parseFile(h.UsersFile(), text, &file); err != nil {
		return nil, err
	}
	users := make([]events.User, len(file.Users))
	for i, r := range file.Users {
		users[i] = events.User{Tenant: events.Tenant(r.Tenant), Principal: events.Principal(r.Principal), Role: events.Role(r.Role),
			PublicKey: r.PublicKey, Operations: r.Operations, Groups: r.Groups, Email: events.NormalizeEmail(r.Email), FormerKey: r.FormerKey}
		if r.ID != r.PublicKey {
			users[i].ID = r.ID
		}
		if r.ExpiresAt != "" {
			if users[i].ExpiresAt, err = events.ParseTime(r.ExpiresAt); err != nil {
				return nil, fmt.Errorf("%s: %s/%s: expires_at: %w", h.UsersFile(), r.Tenant, r.Principal, err)
			}
		}
		if r.FormerUntil != "" {
			if users[i].FormerUntil, err = events.ParseTime(r.FormerUntil); err != nil {
				return nil, fmt.Errorf("%s: %s/%s: former_until: %w", h.UsersFile(), r.Tenant, r.Principal, err)
			}
		}
		// Where `log: true` is the default, it must not count as a change to the user.
		if r.Log != nil && !*r.Log || users[i].LacksLogGrant() {
			users[i].Log = r.Log
		}
	}
	if err := natsserver.CheckUsers(users); err != nil {
		return nil, fmt.Errorf("%s: %w", h.UsersFile(), err)
	}
	slices.SortFunc(users, compareUsers)
	return users, nil
}

// WithLogDefaults returns a file's users as a load records them. An absent `log` means true in a
// stored list, so an auditor who lacks the grant gets `log: false`. The exception is one whom the logged
// list allows to read the log: that auditor has lost access, and needs attention until the owner decides.
func WithLogDefaults(users, logged []events.User) []events.User {
	users = slices.Clone(users)
	for i, u := range users {
		hadAccess := func(was events.User) bool {
			return compareUsers(was, u) == 0 && was.Role == u.Role && (was.Log == nil || *was.Log)
		}
		if u.LacksLogGrant() && !slices.ContainsFunc(logged, hadAccess) {
			users[i].Log = new(false)
		}
	}
	return users
}

// FitsLog returns [ErrTableTooLong] if the user list does not fit in a log entry. [Home.Users] can
// still read an oversized list, so that the owner can remove users from it.
func (h *Home) FitsLog(users []events.User) error {
	if size := len(events.CanonicalOf(users)); size > MaxTable {
		return fmt.Errorf("%s: %w: the %d users would take up %d bytes in the log, but the limit is %d; remove some users from the file, "+
			"then run effectd policy apply",
			h.UsersFile(), ErrTableTooLong, len(users), size, MaxTable)
	}
	return nil
}

func compareUsers(a, b events.User) int {
	return cmp.Or(strings.Compare(string(a.Tenant), string(b.Tenant)), strings.Compare(string(a.Principal), string(b.Principal)))
}

// AddUser adds a user. Unless n specifies a public key, AddUser generates a key and returns the
// path of its seed file.
//
// The seed is written before the user list, so a crash never leaves a user without a key. A crash
// can leave an orphaned seed file behind, which the next call to AddUser overwrites (invariant H6).
func (h *Home) AddUser(n NewUser) (u events.User, keyFile string, err error) {
	u = events.User{Tenant: cmp.Or(n.Tenant, DefaultTenant), Principal: n.Principal, Role: n.Role, PublicKey: n.PublicKey, Operations: n.Operations, Groups: n.Groups, Email: events.NormalizeEmail(n.Email), ExpiresAt: n.ExpiresAt}
	// The file states the access, because an earlier release would grant it by default.
	if n.NoLog || u.LacksLogGrant() || n.Log && u.Role != events.RoleAuditor {
		u.Log = new(n.Log && !n.NoLog)
	}
	users, unlock, err := h.lockUsers()
	if err != nil {
		return u, "", err
	}
	defer unlock()
	if slices.ContainsFunc(users, func(o events.User) bool { return o.Tenant == u.Tenant && o.Principal == u.Principal }) {
		return u, "", fmt.Errorf("%s/%s: %w", u.Tenant, u.Principal, ErrUserExists)
	}
	var seed []byte
	if u.PublicKey == "" {
		if seed, u.PublicKey, err = newSeed(nkeys.CreateUser); err != nil {
			return u, "", fmt.Errorf("add user: %w", err)
		}
		defer clear(seed)
	}
	after := append(users, u)
	// Validate the names before using them in a path.
	if err := errors.Join(natsserver.CheckUsers(after), h.FitsLog(after)); err != nil {
		return u, "", err
	}
	if seed != nil {
		keyFile = h.chooseKeyFile(u, users)
		if err := writeSeed(keyFile, seed); err != nil {
			return u, "", fmt.Errorf("add user: %w", err)
		}
	}
	return u, keyFile, h.writeUsers(after)
}

// RemoveUser removes a user from the list and then deletes the user's seed file. It returns
// [ErrLastOperator] if the user is the ledger's last operator, or the last operator of a tenant
// that still has other users.
func (h *Home) RemoveUser(t events.Tenant, p events.Principal) error {
	gone, err := h.TakeOut(t, p)
	if err != nil {
		return err
	}
	return h.DeleteKey(gone)
}

// TakeOut is the first half of [Home.RemoveUser]. It removes the user but keeps the seed.
func (h *Home) TakeOut(t events.Tenant, p events.Principal) (removed events.User, err error) {
	users, unlock, err := h.lockUsers()
	if err != nil {
		return removed, err
	}
	defer unlock()
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == t && u.Principal == p })
	if i < 0 {
		return removed, fmt.Errorf("%s/%s: %w", t, p, ErrUnknownUser)
	}
	removed = users[i]
	if removed.Role == events.RoleOperator && !hasRequiredOperators(slices.Delete(slices.Clone(users), i, i+1), t) {
		return removed, fmt.Errorf("%s/%s is %w", t, p, ErrLastOperator)
	}
	return removed, h.writeUsers(slices.Delete(users, i, i+1))
}

// PutBack undoes [Home.TakeOut].
func (h *Home) PutBack(u events.User) error {
	users, unlock, err := h.lockUsers()
	if err != nil {
		return err
	}
	defer unlock()
	users = append(users, u)
	if err := natsserver.CheckUsers(users); err != nil {
		return err
	}
	return h.writeUsers(users)
}

// SetUsers replaces the user list and saves the previous list as users.yaml.before.
func (h *Home) SetUsers(users []events.User) error {
	unlock, err := h.lockUsersFile()
	if err != nil {
		return err
	}
	defer unlock()
	if err := saveBackup(h.UsersFile()); err != nil {
		return err
	}
	return h.writeUsers(slices.Clone(users))
}

// SetPolicy replaces the policy and saves the previous policy as policy.cedar.before.
func (h *Home) SetPolicy(text string) error {
	if err := h.CheckUnwatched(); err != nil {
		return fmt.Errorf("%s was not changed: %w", h.PolicyFile(), err)
	}
	if err := saveBackup(h.PolicyFile()); err != nil {
		return err
	}
	return atomicfile.Write(h.PolicyFile(), []byte(text), fileMode)
}

func saveBackup(file string) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return atomicfile.Write(file+".before", text, secretMode)
}

// DeleteKey deletes the seed of a removed user.
func (h *Home) DeleteKey(removed events.User) error {
	if file := h.SeedFile(removed); file != "" {
		// The credentials file contains the seed too.
		if creds := natsconn.CredsFile(file); exists(creds) {
			if err := removeFile(creds); err != nil {
				return err
			}
		}
		return removeFile(file)
	}
	return nil
}

// hasRequiredOperators reports whether the list has the operators that it needs. There must be at
// least one operator overall, and if tenant t has any users, one of them must be an operator.
func hasRequiredOperators(users []events.User, t events.Tenant) bool {
	inTenant := slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Tenant != t })
	operates := func(u events.User) bool { return u.Role == events.RoleOperator }
	return slices.ContainsFunc(users, operates) && (len(inTenant) == 0 || slices.ContainsFunc(inTenant, operates))
}

func (h *Home) writeUsers(users []events.User) error {
	slices.SortFunc(users, compareUsers)
	file := usersFile{Users: make([]userRow, len(users))}
	for i, u := range users {
		file.Users[i] = userRow{Tenant: string(u.Tenant), Principal: string(u.Principal), Role: string(u.Role), PublicKey: u.PublicKey, Operations: u.Operations,
			Groups: u.Groups, Email: u.Email, Log: u.Log, ID: u.ID, FormerKey: u.FormerKey}
		if u.FormerKey != "" {
			file.Users[i].FormerUntil = u.FormerUntil.String()
		}
		if u.ExpiresAt != 0 {
			file.Users[i].ExpiresAt = u.ExpiresAt.String()
		}
	}
	text, err := yaml.Marshal(file)
	if err != nil {
		return fmt.Errorf("encode users: %w", err)
	}
	return atomicfile.Write(h.UsersFile(), append([]byte(usersHeader), text...), secretMode)
}

// chooseKeyFile chooses the path of u's seed file. It returns the first candidate path that is not
// already being used for another user's key.
func (h *Home) chooseKeyFile(u events.User, users []events.User) string {
	files := h.candidateKeyFiles(u.Tenant, u.Principal)
	pub, err := PublicKeyOf(files[0])
	if err == nil && slices.ContainsFunc(users, func(o events.User) bool { return o.PublicKey == pub }) {
		return h.WritableKeyFile(files[1])
	}
	return h.WritableKeyFile(files[0])
}

// lockKeys takes the cross-process lock that guards the keys and the user list.
func (h *Home) lockKeys() (unlock func(), err error) {
	f, err := flock(h.KeysDir(), os.O_RDONLY, unix.LOCK_EX)
	if err != nil {
		return nil, fmt.Errorf("lock the user list: %w", err)
	}
	return func() { _ = (&Lock{f}).Release() }, nil
}
