package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector/anchor"
)

func (doc *Doctor) checkDirectory() (*home.Home, Diagnosis) {
	h, err := home.Open(doc.Data, doc.Config)
	if err == nil && doc.Config == "" {
		switch node, readErr := connect.Node(h); {
		case readErr != nil:
			doc.Config = h.LoadedConfigDir()
		case node.Config != node.Data && filepath.IsAbs(node.Config):
			doc.Config = node.Config
		}
		h, err = home.Open(doc.Data, doc.Config)
	}
	if err != nil {
		do := nextStep{clierr.SpecifyDirectory + "; to create a new ledger: ", hint.New("init", "--data %s", doc.Data)}
		if _, absent := os.Stat(home.SpareDir(doc.Data)); absent == nil {
			do = nextStep{clierr.SpecifyDirectory}
		}
		if errors.Is(err, events.ErrNewer) {
			do = nextStep{clierr.StartNewer}
		}
		if errors.Is(err, os.ErrPermission) {
			do = nextStep{"run this command as the user who owns the directory: sudo -u USER ", hint.New("doctor", "--data %s", doc.Data)}
		}
		return nil, newFaultDiagnosis("directory", err.Error(), do...)
	}
	return h, newOKDiagnosis("directory", h.Dir()+" contains ledger "+string(h.LedgerID()))
}

func checkConfig(h *home.Home) (home.Config, Diagnosis) {
	cfg, err := h.LoadConfig()
	if err != nil {
		return home.Config{}, newFaultDiagnosis("configuration", err.Error(), "fix "+h.ConfigFile())
	}
	if warnings := datadir.SettingsWarnings(h); len(warnings) > 0 {
		d := newWarningDiagnosis("configuration", strings.Join(warnings, "; "), "")
		if slices.ContainsFunc(h.DoubtfulRetentions(), func(r home.DoubtfulRetention) bool { return r.Deletes }) {
			d.Verdict = Fault
		}
		return cfg, d
	}
	return cfg, newOKDiagnosis("configuration", h.ConfigFile())
}

// checkKeys checks that the key files contain valid seeds and are readable only by their owner.
func checkKeys(h *home.Home) Diagnosis {
	files := h.SeedFiles()
	if len(files) == 0 {
		return newFaultDiagnosis("keys", "no keys in "+h.KeysDir(), addUserCommand(h))
	}
	creds, _ := filepath.Glob(filepath.Join(h.KeysDir(), "*.creds"))
	for _, file := range creds {
		if _, err := home.PublicKeyOf(file); err == nil { // the file contains a seed
			files = append(files, file)
		}
	}
	if _, err := os.Stat(h.HeadKeyFile()); err == nil {
		files = append(files, h.HeadKeyFile())
	}
	for _, file := range files {
		if open, err := isAccessibleToOthers(file); err != nil {
			return newFaultDiagnosis("keys", err.Error(), "make the file readable by the user that runs effectd")
		} else if open {
			return newFaultDiagnosis("keys", file+" is readable by other users", "run chmod 600 "+hint.Quote(file)+"; if the key may have been exposed, rotate it")
		}
		if file == h.HeadKeyFile() {
			if _, err := h.HeadKey(); err != nil {
				return newFaultDiagnosis("keys", err.Error(), "restore the file from a backup, because auditors rely on this key")
			}
			continue
		}
		if _, err := home.PublicKeyOf(file); err != nil {
			return newFaultDiagnosis("keys", err.Error(), "restore the file from a backup, or remove the user and add them again")
		}
	}
	return newOKDiagnosis("keys", words.Count(len(files), "key", "keys")+", readable only by the owner")
}

// checkStore checks that the JetStream streams and the anchor file exist. It does not compare their
// contents, which is the job of the `verify` command.
func (doc *Doctor) checkStore(h *home.Home) Diagnosis {
	if _, err := os.Stat(filepath.Join(h.NATSDir(), "jetstream")); err != nil && !h.Elsewhere() {
		return newFaultDiagnosis("store", "the JetStream streams are missing from "+h.NATSDir(), "restore the streams from a backup; effectd never recreates "+
			"them automatically")
	}
	dir := cmp.Or(doc.Anchor, h.AnchorDir())
	mark, err := anchor.Read(vfs.Default, dir)
	if err != nil {
		return newFaultDiagnosis("store", err.Error()+": "+dir, "if the anchor's disk is not mounted, mount it; an older copy of the anchor would "+
			"hide lost entries, so if the anchor is lost, run: ", hint.New("recover", "--data %s --accept-loss", h.Dir()))
	}
	return newOKDiagnosis("store", fmt.Sprintf("the anchor is at entry %d; to check the log against the anchor, run: %s", mark.Seq, hint.New("verify", "--data %s", h.Dir())))
}

// checkPlaceSetting fails if `place` turns off the detection of copies, and no mark could show that
// a copy elsewhere is outdated.
func (doc *Doctor) checkPlaceSetting(h *home.Home, cfg home.Config) []Diagnosis {
	dir, err := filepath.Abs(h.Dir())
	if cfg.Place == "" || h.Elsewhere() || err != nil {
		return nil
	}
	for _, mark := range []string{cmp.Or(doc.Anchor, h.AnchorDir()), cfg.Backup, cfg.Archive.Dir} {
		path, err := filepath.Abs(mark)
		if mark != "" && err == nil && (strings.Contains(mark, "://") || !strings.HasPrefix(path+"/", dir+"/")) {
			return nil
		}
	}
	return []Diagnosis{newFaultDiagnosis("place", "\"place\" is set, and no backup, archive or anchor exists outside of the data directory, so an older copy "+
		"at another path or on another machine would be trusted and could send effects again", "set \"backup\" in "+h.ConfigFile()+" to a location on another disk")}
}

// isAccessibleToOthers reports whether other users can open a file, given its mode and the modes of
// all directories above it.
func isAccessibleToOthers(file string) (bool, error) {
	const enter = 0o011
	var stat unix.Stat_t
	if err := unix.Stat(file, &stat); err != nil {
		return false, &os.PathError{Op: "stat", Path: file, Err: err}
	}
	if isPrivate(&stat, os.Geteuid(), os.Getegid()) {
		return false, nil
	}
	at, err := filepath.EvalSymlinks(file)
	if err == nil {
		at, err = filepath.Abs(at)
	}
	if err != nil {
		return false, err
	}
	for dir := filepath.Dir(at); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil || info.Mode().Perm()&enter == 0 {
			return false, err
		}
		if dir == filepath.Dir(dir) {
			return true, nil
		}
	}
}

// isPrivate reports whether a file's mode reserves it for one user. That includes a read-only file
// that root provides through the user's own group, as Kubernetes does with a Secret.
func isPrivate(file *unix.Stat_t, uid, gid int) bool {
	isProvided := file.Mode&0o777 == 0o440 && file.Uid == 0 && uid != 0 && int(file.Gid) == gid
	return file.Mode&0o077 == 0 || isProvided
}

func checkUsers(h *home.Home) Diagnosis {
	all, err := h.Users()
	if err == nil {
		err = h.FitsLog(all)
	}
	switch {
	case err != nil:
		return newFaultDiagnosis("users", err.Error(), "fix "+h.UsersFile())
	case len(all) == 0 && h.Joined():
		return newFaultDiagnosis("users", h.UsersFile()+" has no users", hint.New("policy fetch", "--data %s", h.Dir()))
	case len(all) == 0:
		return newFaultDiagnosis("users", "there are no users, so no client can connect", addUserCommand(h))
	}
	return newOKDiagnosis("users", words.Count(len(all), "user", "users"))
}

// checkUserKeys reports the roles in which commands cannot act, because the directory has the key of
// none of their users. Users may keep their keys elsewhere, so that is a warning only during a
// restore.
func (doc *Doctor) checkUserKeys(h *home.Home, cfg home.Config) (found []Diagnosis) {
	all, _ := h.Users() // checkUsers reports the error
	all = slices.DeleteFunc(all, func(u events.User) bool {
		return u.Tenant != home.DefaultTenant || u.PublicKey == "" || u.Expired(events.InstantOf(doc.Now()))
	})
	for _, role := range []events.Role{events.RoleOperator, events.RoleProducer, events.RoleApprover, events.RoleAuditor} {
		first := slices.IndexFunc(all, func(u events.User) bool { return u.Role == role })
		if first < 0 || slices.ContainsFunc(all, func(u events.User) bool { return u.Role == role && h.SeedFile(u) != "" }) {
			continue
		}
		name := string(all[first].Principal)
		d := newWarningDiagnosis("keys", "no "+string(role)+"'s key is in "+h.KeysDir()+", so commands in that role need --nats and --nkey",
			"to run them here, copy the key of "+name+" there; if it is lost, run: ", hint.New("user rotate", "%s --data %s", name, h.Dir()))
		if !cfg.IsRestored() {
			d.Verdict = OK
		}
		found = append(found, d)
	}
	return found
}

// checkDisk checks that the free disk space is above the configured reserve. A node stops accepting
// new effects when free space falls below that amount.
func checkDisk(h *home.Home, cfg home.Config) Diagnosis {
	var s unix.Statfs_t
	if err := unix.Statfs(h.Dir(), &s); err != nil {
		return newFaultDiagnosis("disk", err.Error(), "")
	}
	free := int64(s.Bavail) * int64(s.Bsize) //nolint:unconvert // Bsize has 32 bits on macOS
	message := display.Size(free) + " free"
	switch reserve := int64(cfg.DiskReserve); {
	case free < reserve:
		return newFaultDiagnosis("disk", message+", which is below the reserve of "+display.Size(reserve)+", so new effects are refused", "free up disk space, or lower disk_reserve in "+h.ConfigFile())
	case 4*free < 5*reserve: // The node warns at the same threshold.
		return newWarningDiagnosis("disk", message+"; new effects will be refused if free space drops below "+display.Size(reserve), "free up disk space")
	}
	return newOKDiagnosis("disk", message)
}

// checkOperations compiles the operation files, and lists the files that are ignored.
func (doc *Doctor) checkOperations(ctx context.Context, h *home.Home) ([]*operation.Contract, []Diagnosis) {
	contracts, err := datadir.Contracts(ctx, h)
	files := len(contracts)
	contracts = slices.DeleteFunc(contracts, func(c *operation.Contract) bool { return c.Wrapped != nil })
	var skipped []string
	if err == nil {
		skipped, err = datadir.CheckRefusals(ctx, h, contracts)
	}
	d := newOKDiagnosis("operations", words.Count(len(contracts), "contract compiles", "contracts compile"))
	switch {
	case errors.Is(err, objectstore.ErrUnavailable):
		d = newFaultDiagnosis("operations", strings.ReplaceAll(err.Error(), "\n", "; "), checkObjectStore)
	case errors.Is(err, eventlog.ErrArchive):
		d = newFaultDiagnosis("operations", strings.ReplaceAll(err.Error(), "\n", "; "), "restore the archive before you change an operation file")
	case err != nil:
		d = newFaultDiagnosis("operations", strings.ReplaceAll(err.Error(), "\n", "; "), "fix the operation file")
	case files > len(contracts):
		d = newOKDiagnosis("operations", words.Count(files, "contract compiles", "contracts compile")+", including "+
			words.Count(files-len(contracts), "wrapped tool", "wrapped tools")+" that this version never calls")
	case len(contracts) == 0:
		d = newWarningDiagnosis("operations", "no operation files in "+h.OperationsDir(), "add an operation file; effects cannot be submitted without one")
	}
	all := []Diagnosis{d}
	for _, v := range datadir.UnsafeVersions(ctx, h, contracts) {
		all = append(all, newFaultDiagnosis("operations", v.Says, v.Next))
	}
	for _, w := range append(skipped, datadir.Warnings(contracts)...) {
		all = append(all, newWarningDiagnosis("operations", w, ""))
	}
	if err == nil { // otherwise, the newest file may be missing from the contracts
		unapplied, warnings := datadir.CompareVersions(ctx, h, contracts)
		for _, says := range unapplied {
			all = append(all, newFaultDiagnosis("operations", says, ""))
		}
		for _, w := range warnings {
			all = append(all, newWarningDiagnosis("operations", w, ""))
		}
	}
	deadlineWarnings := datadir.DeadlineWarnings(ctx, h, contracts)
	for _, c := range contracts {
		for _, w := range deadlineWarnings[c.File] {
			all = append(all, newWarningDiagnosis("operations", fmt.Sprintf("%s:%d:%d: %s: %s", c.File, w.Line, w.Column, w.Key, w.Says), w.Next))
		}
	}
	for _, says := range datadir.LegacyErrors(contracts) {
		all = append(all, newWarningDiagnosis("operations", says, datadir.FixLegacy))
	}
	if _, others, err := h.OperationFiles(); err == nil && len(others) > 0 {
		all = append(all, newWarningDiagnosis("operations", "ignored files: "+strings.Join(others, ", "), "operation files must end in .yaml or .yml; "+
			"move other files elsewhere"))
	}
	return contracts, all
}

// checkBusinessKeys reports the operation versions that do not expose the fields of a later
// version's business key, or that lack its safeguards.
func (doc *Doctor) checkBusinessKeys(ctx context.Context, h *home.Home, contracts []*operation.Contract) (found []Diagnosis) {
	retired, _ := h.Retired() // checkVersions reports any error
	for _, says := range datadir.WeakerVersions(ctx, h) {
		found = append(found, newFaultDiagnosis("versions", says, ""))
	}
	versions, err := datadir.Versions(ctx, doc.Data, contracts)
	if err != nil {
		found = append(found, newWarningDiagnosis("unique", err.Error(), hint.New("archive status", "")))
	}
	versions = slices.DeleteFunc(versions, func(v datadir.Version) bool {
		return slices.ContainsFunc(retired, func(r home.Retired) bool { return r.Operation == v.Name && r.Version == v.Number })
	})
	for _, contract := range contracts {
		for _, w := range datadir.VersionsToRetire(contract, versions) {
			if d := newWarningDiagnosis(strings.TrimSuffix(w.Key, ".key"), string(contract.Name)+": "+w.Says, w.Next); !slices.Contains(found, d) {
				found = append(found, d)
			}
		}
	}
	return found
}

// checkReceivers warns about each group of a notification receiver that has no member.
func checkReceivers(h *home.Home, cfg home.Config) (found []Diagnosis) {
	users, err := h.Users()
	for _, r := range cfg.Notify.Receivers() {
		for _, name := range r.Groups.All() {
			tenant, group, _ := strings.Cut(name, "/")
			isMember := func(u events.User) bool { return string(u.Tenant) == tenant && slices.Contains(u.Groups, group) }
			if err == nil && !slices.ContainsFunc(users, isMember) { // checkUsers reports an error
				found = append(found, newWarningDiagnosis("notify", "no user belongs to the group "+name+", so nothing is notified for it",
					"correct notify.groups in "+h.ConfigFile()+"; to see the groups, run ", hint.New("user list", "")))
			}
		}
	}
	return found
}

// checkPolicyFile checks that the policy file can be parsed. A reference to an unknown operation is
// not an error, because the operation may still be registered even though its file has been
// deleted.
func (doc *Doctor) checkPolicyFile(h *home.Home, contracts []*operation.Contract) []Diagnosis {
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return []Diagnosis{newFaultDiagnosis("policy", err.Error(), "fix or restore the file; without a policy, nothing is allowed")}
	}
	p, err := policy.Parse(text, nil)
	if err != nil {
		return []Diagnosis{newFaultDiagnosis("policy", strings.ReplaceAll(err.Error(), "\n", "; "), "fix "+h.PolicyFile()+", then run ", hint.New("policy check", ""))}
	}
	found := doc.checkPolicyRules(h, p, contracts)
	// The default policies of released versions predate the action. A policy that names it has decided.
	users, _ := h.Users() // checkUsers reports an error
	if !strings.Contains(string(text), `"`+policy.ActionCorrect+`"`) && isPossible(p, policy.ActionSettle, users, contracts) && !isPossible(p, policy.ActionCorrect, users, contracts) {
		found = append(found, newWarningDiagnosis("policy", "operators may settle effects, but none may correct a cost, for example after a payment was returned",
			`add Action::"correct" next to Action::"settle" in `+h.PolicyFile()+", then run ", hint.New("policy apply", "")))
	}
	return found
}

// isPossible reports whether the policy might let any operator perform the action on an effect of any
// of the operations.
func isPossible(p *policy.Policy, action string, users []events.User, contracts []*operation.Contract) bool {
	for _, c := range contracts {
		costs := events.Amounts{}
		for _, unit := range c.Units {
			costs[unit] = 0
		}
		for _, u := range users {
			if u.Role == events.RoleOperator && p.Possible(policy.Request{Action: action, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role,
				Operation: c.Name, Context: policy.Context{Version: c.Version, MaxCost: costs}}) {
				return true
			}
		}
	}
	return false
}

// checkSecrets checks the secrets and keys that the contracts need.
func (doc *Doctor) checkSecrets(h *home.Home, contracts []*operation.Contract) []Diagnosis {
	var out []Diagnosis
	cfg, _ := h.LoadConfig() // checkConfig reports an error
	for _, contract := range contracts {
		for _, name := range contract.Secrets {
			consequence := "the operation's effects cannot be sent, and will be settled as no_effect (unsendable)"
			if !slices.Contains(contract.OutgoingSecrets(), name) {
				consequence = "the operation's webhooks are refused"
			}
			out = append(out, doc.checkSecret(h, cfg, contract.Name, name, consequence))
		}
		for _, f := range contract.CheckSecrets(func(name string) (string, bool) {
			value, err := cfg.Secret(h.SecretsDir(), name)
			return value, err == nil
		}) {
			out = append(out, newFaultDiagnosis("secret", f.String(), "fix the secret; until then, the operation's effects cannot be sent"))
		}
		if contract.Payload == operation.PayloadProtected {
			out = append(out, checkPayloadKey(h, contract.Name))
		}
	}
	return out
}

// checkPayloadKey checks the key that seals an operation's protected payloads.
func checkPayloadKey(h *home.Home, op events.OperationName) Diagnosis {
	file, about := h.PayloadKeyFile(), "the key for the protected payloads of "+string(op)
	open, err := isAccessibleToOthers(file)
	if err != nil {
		if isSystemdCredential(h, filepath.Base(file)) {
			return newOKDiagnosis("payloads", about+": provided as a systemd credential")
		}
		return newFaultDiagnosis("payloads", about+" is missing: "+file, "restore the key file from a backup, or copy it from another "+
			"node; a newly generated key would not match the one that the log expects")
	}
	if open {
		return newFaultDiagnosis("payloads", about+" is readable by other users", "chmod 600 "+hint.Quote(file))
	}
	if _, err := h.PayloadKey(); err != nil {
		return newFaultDiagnosis("payloads", about+": "+err.Error(), "restore the key file from a backup, or copy it from another node")
	}
	return newOKDiagnosis("payloads", about+": readable only by the owner")
}

func (doc *Doctor) checkSecret(h *home.Home, cfg home.Config, op events.OperationName, name, consequence string) Diagnosis {
	about := fmt.Sprintf("%s of %s", name, op)
	file := filepath.Join(h.SecretsDir(), name)
	isInEnv := doc.Getenv(name) != "" && !cfg.ReservesVariable(name)
	if open, err := isAccessibleToOthers(file); err == nil && open {
		return newFaultDiagnosis("secret", about+": "+file+" is readable by other users", "chmod 600 "+hint.Quote(file))
	} else if err == nil {
		if _, err := home.ReadSecret(file); err != nil && !isInEnv {
			return newFaultDiagnosis("secret", about+": "+err.Error(), "write the secret to the file; until then, "+consequence)
		}
		return newOKDiagnosis("secret", about+": stored in a file")
	}
	if isInEnv {
		return newOKDiagnosis("secret", about+": provided as an environment variable in the current environment")
	}
	if isSystemdCredential(h, name) {
		return newOKDiagnosis("secret", about+": provided as a systemd credential")
	}
	if cfg.ReservesVariable(name) {
		return newWarningDiagnosis("secret", about+" is missing, so "+consequence, "write the secret to "+file+"; the environment variable "+
			"of that name is reserved for the backup and the archive")
	}
	return newWarningDiagnosis("secret", about+" is missing, so "+consequence, "write the secret to "+file+" (create the directory if necessary), or provide it as an environment variable or a systemd credential")
}

// isSystemdCredential reports whether the service manager supplied the named secret to the node as
// a credential.
func isSystemdCredential(h *home.Home, name string) bool {
	node, err := connect.Node(h)
	if err != nil || node.Secrets == "" {
		return false
	}
	_, err = os.Stat(filepath.Join(node.Secrets, name))
	return err == nil
}

func addUserCommand(h *home.Home) hint.Command {
	return hint.New("user add", "--data %s --role ROLE NAME", h.Dir())
}
