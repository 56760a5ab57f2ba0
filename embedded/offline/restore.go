package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// Restored describes a ledger that [Restore] has restored.
type Restored struct {
	Recovered
	// NKeyFile is the key with which the ledger connects to the external server, if it uses one.
	NKeyFile string `json:"nkey,omitzero"`
	// Operators lists the operators whose keys are not in the data directory.
	Operators []events.Actor `json:"operators,omitzero"`
	// Producers, Approvers and Auditors are like Operators.
	Producers []events.Actor `json:"producers,omitzero"`
	Approvers []events.Actor `json:"approvers,omitzero"`
	Auditors  []events.Actor `json:"auditors,omitzero"`
	// Secrets lists the operations' secrets that this process cannot find.
	Secrets []string `json:"secrets,omitzero"`
	// Files lists the files that effectd.yaml refers to and that do not exist.
	Files []string `json:"files,omitzero"`
	// Directories lists the missing directories to which file operations write.
	Directories []string `json:"directories,omitzero"`
	// Settings is the effectd.yaml that was created because the original's was not available.
	Settings string `json:"settings,omitzero"`
	// Damage describes objects that are known to be missing from the backup.
	Damage string `json:"damage,omitzero"`
	// Archive is the location of the archive, if entries were archived and it cannot be read.
	Archive string `json:"archive,omitzero"`
	// Backup is the directory to which the node will write its backup, if that lacks the backup.
	Backup string `json:"backup,omitzero"`
	// SpareSeq is the last entry that a spare had audited, or 0 if no spare was used.
	SpareSeq uint64 `json:"spare_seq,omitzero"`

	Plan StartPlan `json:"-"`
}

// ErrRestoreUnfinished is returned when [Restore] fails after it has written the keys and the
// configuration files. Calling Restore again resumes the work.
var ErrRestoreUnfinished = errors.New("the keys and configuration files were restored, but the log was not")

// Restore fills a data directory that has no ledger from the backup at a location. The keys and
// effectd.yaml come from the backup's keyring, and the users, policy and operations from its log.
// Files that the directory already has are kept, and if it has keys, no keyring is needed.
//
// Nothing proves that the backup is complete, so the ledger waits for [ConfirmPlace]. It does not
// write to the original's backup or archive without [PlaceOptions.TakeBackup].
func Restore(ctx context.Context, opts site.Options, location string) (r Restored, err error) {
	opts = site.WithDefaults(opts)
	s, err := findSpare(ctx, opts, location, opts.NATSURL != "")
	if err != nil {
		return r, err
	}
	defer s.release()
	r, err = restore(ctx, opts, location, s)
	if damage := s.findDamage(); err != nil && damage != nil {
		s.discard(damage)
		r, err = restore(ctx, opts, location, s)
	}
	if err == nil {
		s.retire()
	}
	return r, err
}

func restore(ctx context.Context, opts site.Options, location string, s *spare) (r Restored, err error) {
	h, survey, err := r.restoreFiles(ctx, opts, location, opts.NATSURL != "", s.saved)
	if err != nil {
		return r, err
	}
	if opts.NATSURL != "" && opts.NKeyFile == "" {
		if opts.NKeyFile, err = h.LedgerKeyFile(); err != nil {
			return r, err
		}
	}
	r.NKeyFile = opts.NKeyFile
	if err := checkSurvey(ctx, h, survey, location, opts.NATSURL != ""); err != nil {
		return r, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	}
	backup := backupSource{resumed: s.resume(ctx)}
	backup.verified, backup.archiveErr = survey.verifyArchive(ctx, h, opts)
	if backup.resumed != nil {
		backup.resumedAt, r.SpareSeq = backup.resumed.Last, backup.resumed.Last
		opts.Notice(fmt.Sprintf("Continuing from the spare at entry %d.", r.SpareSeq))
	}
	if r.Recovered, err = RecoverFromBackup(ctx, RecoverOptions{Options: opts, AcceptLoss: true, backup: backup}, location); err != nil {
		return r, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	}
	r.Plan = planStart(opts, h, location, survey.launch)
	r.listMissing(h, survey.loggedRules)
	report := restoreReport{Result: r, Plan: r.Plan, Resumption: r.Resumption, BackupEnd: survey.backupEnd, KeepsSpare: s.isEvidence}
	if err := report.write(h); err != nil {
		return r, fmt.Errorf("%w: %w", ErrRestoreUnfinished, err)
	}
	return r, h.UpdateRestoration(func(r *home.Restoration) { r.Finished, r.Server = true, opts.NATSURL })
}

// RestoreFiles is the first half of [Restore]. It writes the keys and the configuration files, from
// which external servers can be configured before Restore copies the log to them.
func RestoreFiles(ctx context.Context, opts site.Options, location string) error {
	if h, err := home.Open(opts.Data, opts.Config); err == nil && home.CheckRestorable(h.Dir(), true) == nil {
		if end, err := trust.ReadBackupMark(ctx, location, h.LedgerID()); err == nil && end.Seq > 0 {
			return nil // a restore of the same ledger has written them
		}
	}
	opts = site.WithDefaults(opts)
	s, err := findSpare(ctx, opts, location, true)
	if err != nil {
		return err
	}
	defer s.release()
	_, _, err = new(Restored).restoreFiles(ctx, opts, location, true, s.saved)
	return err
}

// restoreFiles reads the backup's log after the entries of a spare, which may be nil.
func (r *Restored) restoreFiles(ctx context.Context, opts site.Options, location string, isExternal bool, saved *savedSpare) (*home.Home, *backupSurvey, error) {
	if err := home.CheckRestorable(opts.Data, isExternal); err != nil {
		return nil, nil, err
	}
	store, end, err := openExistingBackup(ctx, location)
	if err != nil {
		return nil, nil, err
	}
	ring, err := readKeyring(ctx, opts, store, location)
	if err != nil {
		return nil, nil, err
	}
	if err := backupstore.CheckListing(ctx, store); errors.Is(err, backupstore.ErrDamaged) { // the rest is still worth restoring
		r.Damage = err.Error()
	}
	survey, err := surveyBackup(ctx, store, saved, func(done, total uint64) { opts.Progress("read", done, total) })
	if err != nil {
		return nil, nil, fmt.Errorf("read the backup in %s: %w", location, err)
	}
	rules := survey.loggedRules
	survey.backupEnd = end.SHA256
	switch {
	case rules.access.Revision == 0 || rules.policy.Revision == 0:
		return nil, nil, fmt.Errorf("the backup in %s ends before the ledger's first users and policy", location)
	case ring != nil && ring.LedgerID != rules.ledger:
		return nil, nil, fmt.Errorf("the keyring in %s belongs to ledger %s, but the log belongs to ledger %s", location, ring.LedgerID, rules.ledger)
	}
	begin := home.RestoreOptions{Data: opts.Data, Config: opts.Config, LedgerID: rules.ledger, Backups: []string{home.AbsoluteLocation(location)}, External: isExternal, Now: site.Now().Wall,
		KeepConfig: opts.Private.KeepsConfig}
	if ring != nil && ring.Settings != nil {
		begin.Backups, survey.launch = append(begin.Backups, ring.Settings.Backup), ring.Settings.Launch
		if opts.Private.KeepsConfig {
			ring.Settings = nil
		}
	}
	h, err := home.BeginRestore(begin, func(h *home.Home) error {
		if err := fillRestoredHome(h, ring, rules, opts.Private.KeepsConfig); err != nil {
			return err
		}
		if !site.PathExists(h.ConfigFile()) && !opts.Private.KeepsConfig {
			r.Settings = h.ConfigFile()
			if err := atomicfile.Write(h.ConfigFile(), rules.minimalSettings(home.AbsoluteLocation(location)), 0o600); err != nil {
				return err
			}
		}
		return atomicfile.Write(site.NeedsBackupFile(h), nil, 0o600)
	})
	return h, survey, err
}

// RecoverFromBackup is like [Recover], with the backup at a location as the copy of the log.
func RecoverFromBackup(ctx context.Context, o RecoverOptions, location string) (r Recovered, err error) {
	store, end, err := openExistingBackup(ctx, location)
	if err != nil {
		return r, err
	}
	o.backup.store, o.backup.end = store, end.Seq
	o.From, o.Beside, o.Entries = "export", location, newBackupEntrySource(store, 1)
	return Recover(ctx, o)
}

func openExistingBackup(ctx context.Context, location string) (backupstore.Store, backupstore.End, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return nil, backupstore.End{}, err
	}
	end, err := store.End(ctx)
	return store, end, err
}

// readKeyring returns the keyring of a backup. It returns nil if the keyring or the root key is
// missing, and the owner has supplied the keys instead.
func readKeyring(ctx context.Context, opts site.Options, store backupstore.Store, location string) (*keyring.Keyring, error) {
	keys := filepath.Join(opts.Data, "keys")
	isSupplied := hasOwnersFiles(keys)
	// A mounted directory may have nothing but the credentials for NATS.
	if opts.Private.IsUnattended && !site.PathExists(filepath.Join(keys, "heads.key")) {
		isSupplied = false
	}
	text, err := store.Keyring(ctx)
	switch absent := errors.Is(err, backupstore.ErrAbsent); {
	case isSupplied && absent, isSupplied && opts.RootKeys.Current == "":
		return nil, nil
	case absent:
		if remedy := describeKeyringCopies(ctx, store); remedy != "" {
			return nil, fmt.Errorf("the keyring in %s is missing%s", location, remedy)
		}
		return nil, fmt.Errorf("the backup in %s has no keyring, which is written only if EFFECTD_ROOT_KEY is set; copy the ledger's keys to %s", location, keys)
	case err != nil:
		return nil, fmt.Errorf("read the keyring in %s: %w", location, err)
	case opts.RootKeys.Current == "":
		return nil, fmt.Errorf("the keyring in %s is encrypted with the root key; set EFFECTD_ROOT_KEY or EFFECTD_ROOT_KEY_FILE", location)
	}
	ring, _, err := keyring.Open(text, opts.RootKeys.Current, opts.RootKeys.Previous)
	switch {
	case errors.Is(err, keyring.ErrWrongKey):
		return nil, fmt.Errorf("cannot decrypt the keyring in %s: %w; check %s", location, err, opts.RootKeys.Source())
	case err != nil:
		return nil, fmt.Errorf("cannot decrypt the keyring in %s: %w%s; if you have a copy of the ledger's keys, put it in %s and unset the root key",
			location, err, describeKeyringCopies(ctx, store), keys)
	}
	copies, err := store.KeyringCopies(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the keyring in %s: %w", location, err)
	}
	ring.AddCopies(copies, opts.RootKeys.Current, opts.RootKeys.Previous)
	return ring, nil
}

// checkPayloadKey refuses a payload key that decrypts none of the payloads in the ledger's backup,
// unless the keyring shows that it is the ledger's. A ledger that was restored with a foreign key would
// take every repeated request for a different one. Files that cannot be read are left to later steps.
func checkPayloadKey(ctx context.Context, h *home.Home, opts site.Options, location string) error {
	key, keyErr := site.LoadPayloadKey(h)
	store, storeErr := backupstore.Open(location)
	if end, _ := trust.ReadBackupMark(ctx, location, h.LedgerID()); end.Seq > 0 && keyErr == nil && storeErr == nil {
		hasPayloads := false
		err := store.Payloads(ctx, func(m archive.Message) error {
			hasPayloads = true
			if key.CanOpen(m.Data) {
				return io.EOF
			}
			return nil
		})
		if err != nil || !hasPayloads {
			return nil //nolint:nilerr // io.EOF means that the key fits
		}
		sources := site.KeySources{Options: opts, Ledger: h.LedgerID(), Backup: location}
		if isOwn, _ := sources.Find(ctx, func(ring *keyring.Keyring) bool { return ring.Has(key.Public()) }); !isOwn {
			return fmt.Errorf("%s decrypts none of the payloads in %s; replace it with the ledger's current file, or, if that is "+
				"lost, move it away; protected payloads are then unavailable until you run recover with the key", h.PayloadKeyFile(), location)
		}
	}
	return nil
}

// describeKeyringCopies returns the remedy for an unusable keyring if the backup has copies, or "".
func describeKeyringCopies(ctx context.Context, store backupstore.Store) string {
	copies, _ := store.KeyringCopies(ctx)
	if len(copies) == 0 {
		return ""
	}
	return "; replace keyring.json with the newest object in keyrings/"
}

// fillRestoredHome writes the keys and the configuration files that a directory does not have.
func fillRestoredHome(h *home.Home, ring *keyring.Keyring, rules *loggedRules, keepsConfig bool) error {
	if ring != nil {
		if err := ring.Extract(h, rules.keys); err != nil {
			return err
		}
	}
	if _, err := h.HeadKey(); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if keepsConfig { // the directory has its own policy and operations
		rules = &loggedRules{access: rules.access}
	}
	if err := rules.writeFiles(h); err != nil {
		return err
	}
	// The original's settings may reach its backup by a relative path. A location that the owner has
	// put in the file instead is the restored ledger's own.
	c, err := h.LoadConfig()
	if text, _ := os.ReadFile(h.ConfigFile()); err != nil || c.Backup == "" || ring != nil && ring.Settings != nil && !slices.Equal(text, ring.Settings.Text) {
		return err
	}
	return h.UpdateRestoration(func(r *home.Restoration) { r.Backups = append(r.Backups, home.AbsoluteLocation(c.Backup)) })
}

// minimalSettings returns an effectd.yaml with the only settings that a backup without a keyring
// reveals, so that the restored ledger can take over the backup and the archive.
func (l *loggedRules) minimalSettings(backup string) []byte {
	text := fmt.Appendf(nil, "backup: %q\n", backup)
	if filepath.IsAbs(l.archive) || objectstore.IsURL(l.archive) {
		text = fmt.Appendf(text, "archive: {dir: %q}\n", l.archive)
	}
	return text
}

func (l *loggedRules) writeFiles(h *home.Home) error {
	var errs []error
	var basis home.Basis
	if !site.PathExists(h.UsersFile()) {
		errs = append(errs, h.SetUsers(l.access.Users))
		basis.Users = home.Revision{Number: l.access.Revision, SHA256: events.DigestOf(l.access.Users)}
	}
	if text := []byte(l.policy.Policy); !site.PathExists(h.PolicyFile()) {
		errs = append(errs, h.SetPolicy(string(events.UnixLines(text))))
		basis.Policy = home.Revision{Number: l.policy.Revision, SHA256: events.DigestBytes(events.SavedAnew(text))}
	}
	newest := map[events.OperationName]int64{}
	for v := range l.contracts {
		newest[v.Name] = max(newest[v.Name], v.Number)
	}
	for v, c := range l.contracts {
		if v.Number == newest[v.Name] {
			v.Number = 0
		}
		file, err := h.OperationFile(v.Name, v.Number)
		if err != nil {
			return err
		}
		if !site.PathExists(file) {
			errs = append(errs, atomicfile.Write(file, []byte(c.Contract), 0o600))
		}
	}
	for _, r := range l.retired {
		_, err := h.Retire(r)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, h.Rebase(func(b *home.Basis) {
		b.Config, b.Users, b.Policy = h.ConfigName(), cmp.Or(basis.Users, b.Users), cmp.Or(basis.Policy, b.Policy)
	}))...)
}

// listMissing lists what the restored ledger needs and no backup contains. It skips invalid files,
// which [ConfirmPlace] reports.
func (r *Restored) listMissing(h *home.Home, rules *loggedRules) {
	for _, u := range rules.access.Users {
		switch actor := events.ActorOf(u.Tenant, u.Principal); {
		case h.SeedFile(u) != "":
		case u.Role == events.RoleOperator:
			r.Operators = append(r.Operators, actor)
		case u.Role == events.RoleProducer:
			r.Producers = append(r.Producers, actor)
		case u.Role == events.RoleApprover:
			r.Approvers = append(r.Approvers, actor)
		case u.Role == events.RoleAuditor:
			r.Auditors = append(r.Auditors, actor)
		}
	}
	contracts, _ := rulesync.LoadContracts(h, func(v rulesync.OperationVersion) events.Digest {
		return rules.contracts[v].Digest
	})
	final, _ := home.Open(h.Dir(), r.Plan.Launch.Config) // where the node will look for its files
	final = cmp.Or(final, h)
	secrets, roots := map[string]bool{}, map[string]bool{}
	for _, c := range contracts {
		if c.Wrapped != nil || slices.Contains(rules.retired, home.Retired{Operation: c.Name, Version: c.Version}) {
			continue
		}
		for _, name := range c.Secrets {
			secrets[name] = true
		}
		if root := c.FileRoot(); root != "" && !site.PathExists(root) {
			roots[root] = true
		}
	}
	r.Plan.Secrets, r.Directories = slices.Sorted(maps.Keys(secrets)), slices.Sorted(maps.Keys(roots))
	r.Secrets = r.Plan.MissingSecrets(final.SecretsDir())
	c := readFinalSettings(h, final)
	if dir := cmp.Or(r.Plan.Launch.Backup, c.Backup); dir != "" && !objectstore.IsURL(dir) && !site.PathExists(filepath.Join(dir, "log.jsonl")) {
		r.Backup = dir
	}
	if dir := cmp.Or(c.Archive.Dir, rules.archive); rules.archive != "" {
		if found, _ := archive.HasSegments(dir); !found {
			r.Archive = dir
		}
	}
	for _, file := range []string{c.TLS.Cert, c.TLS.Key, c.TLS.CA} {
		if file != "" && !site.PathExists(file) && !slices.Contains(r.Files, file) {
			r.Files = append(r.Files, file)
		}
	}
}

// readFinalSettings returns the settings that apply once the restored files have been moved to the
// configuration directory of `final`, against which their paths are then resolved.
func readFinalSettings(h, final *home.Home) home.Config {
	text, err := os.ReadFile(final.ConfigFile())
	if err != nil {
		text, _ = os.ReadFile(h.ConfigFile())
	}
	c, _ := home.ParseConfig(final.ConfigFile(), text)
	c.ResolvePaths(home.AbsoluteLocation(final.ConfigDir()))
	return c
}

// A LogSnapshot is a copy of a running node's log, so it may end before the node's anchor.
type LogSnapshot struct{ eventlog.Log }

// OpenLogAsOwner opens the log for reading without any user's key, which a restored data directory
// does not have. It connects to the external server as the ledger, or reads a copy of the embedded
// server's store. Unlike [OpenLog], it works while a node is running, and returns the copy as a
// [LogSnapshot]. The caller must call `release`.
func OpenLogAsOwner(ctx context.Context, opts site.Options) (log eventlog.Log, release func(), err error) {
	opts = site.WithDefaults(opts)
	opts.Listen = "127.0.0.1:0"
	d := &site.Directory{Options: opts}
	if d.Home, d.Config, err = home.Load(opts.Data, opts.Config); err != nil {
		return nil, nil, err
	}
	release = func() {
		for _, close := range slices.Backward(d.Closers) {
			_ = close(context.WithoutCancel(ctx))
		}
	}
	if log, err = (&offlineNode{dir: d}).openLog(ctx); err != nil {
		release()
		return nil, nil, err
	}
	if opts.NATSURL == "" {
		log = LogSnapshot{log}
	}
	return log, release, nil
}
