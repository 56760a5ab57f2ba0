package rulesync

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A proposal holds the parsed configuration files, which take effect only when loaded into the log.
type proposal struct {
	selection
	revision  int64 // the revision in effectd.yaml; zero unless the selection is by revision
	users     []events.User
	contracts []*operation.Contract
	retired   []home.Retired
	policy    []byte
	limits    events.Limits
	hasLimits bool // effectd.yaml sets at least one limit

	limitsEdit home.Edit
	stated     statements // set once the files are being loaded
}

// A selection specifies which of the configuration files a load reads.
type selection struct {
	withUsers, withPolicy, withLimits, withOperations bool
	// only restricts a load to the user, the operations and the retirements that it names.
	only home.Request
	// byRevision replaces the base revisions of the files with the revision in effectd.yaml.
	byRevision bool
	// atStart is true if the node may fail to start because of an error.
	atStart bool
}

// readFiles parses and validates the selected configuration files, and reports every error that it
// finds.
func (s *Syncer) readFiles(sel selection) (p proposal, err error) {
	p.selection = sel
	var errs []error
	add := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	add(s.cfg.Home.NewerFiles())
	tolerated, err := s.cfg.Home.Inherit()
	if err != nil {
		s.cfg.Logger.Warn("cannot record which configuration files were inherited from an earlier version of effectd", "error", err)
	}
	for _, warning := range tolerated {
		s.cfg.Logger.Warn("a configuration file contains an ambiguous value, which keeps its previous meaning until the file is edited", "warning", warning)
	}
	if sel.withUsers {
		p.users, err = s.cfg.Home.Users()
		if err == nil {
			err = s.checkOperatorRemains(p.users)
		}
		add(err)
		s.result.UsersSHA256 = events.DigestOf(p.users)
	}
	p.contracts, err = s.readContracts(sel)
	known := s.policyOperations(p.contracts)
	if err != nil {
		known = nil // We cannot tell which operations the policy is allowed to refer to.
	} else {
		err = CheckVersions(p.contracts, s.registeredDigest)
	}
	add(err)
	p.contracts, s.changes.skipped, err = CheckRefusals(p.contracts, s.registeredDigest, s.cfg.Ledger.State().Format())
	add(err)
	for _, warning := range s.changes.skipped {
		s.cfg.Logger.Warn("an operation file is skipped", "warning", warning)
	}
	if err := CheckNewKeys(s.cfg.Ledger.State(), p.contracts); err != nil {
		add(refusedFileError{err})
	}
	add(s.checkContracts(p.contracts))
	add(s.checkExpressions(p.contracts, sel.atStart))
	if sel.withOperations {
		p.retired, err = LoadRetired(s.cfg.Home, p.contracts, s.registeredDigest)
		s.result.RetiredSHA256 = events.DigestOf(p.retired)
	} else {
		p.retired, err = sel.only.Retire, checkRetired(s.cfg.Home, sel.only.Retire, p.contracts, s.registeredDigest)
	}
	add(err)
	if state := s.cfg.Ledger.State(); state.Format() >= FormatWithKeptKeys {
		if err := CheckDroppedKeys(p.contracts, p.retired, state.Operations()); err != nil {
			add(refusedFileError{err})
		}
	}
	if sel.withPolicy {
		p.policy, err = loadPolicy(s.cfg.Home.PolicyFile(), known)
		add(err)
		add(s.checkGuardPolicy(p.policy, p.contracts))
		s.result.PolicySHA256 = events.DigestBytes(p.policy)
		if sel.only.Policy != "" && sel.only.Policy != s.result.PolicySHA256 {
			add(fmt.Errorf("%s has changed since the command read it; run the command again", s.cfg.Home.PolicyFile()))
		}
	}
	if sel.withLimits {
		settings, err := s.cfg.Home.LoadConfig()
		add(err)
		add(s.cfg.RootKeys.CheckBackup(settings.Backup))
		p.limits, p.hasLimits = proposedLimits(s.cfg.Home, s.cfg.Ledger.State().Head(), settings), settings.NamesLimits()
		if err == nil {
			s.result.Later, p.limitsEdit = s.cfg.Settings.FromNextStart(settings), home.LimitsEdit(settings)
		}
		if sel.byRevision {
			p.revision = settings.Revision
		}
		// Without a base revision, a file that sets no limits proposes none.
		p.withLimits = p.hasLimits || !sel.byRevision && !s.cfg.Home.IsFetched()
	}
	if sel.withOperations && len(errs) == 0 {
		s.changes.versions = CompareVersions(p.contracts, p.retired, s.cfg.Ledger.State().Operations())
		s.doubtful = nil
		if len(s.changes.versions.Unapplied()) > 0 {
			s.doubtful = append([]*operation.Contract{}, p.contracts...)
		}
	}
	return p, errors.Join(errs...)
}

// proposedLimits completes the limits in effectd.yaml. Nothing writes the profile of a new ledger to a
// separate configuration directory, so there, a file that names none keeps the profile in the log.
func proposedLimits(h *home.Home, head aggregate.Head, settings home.Config) events.Limits {
	if h.HasOwnConfigDir() && head.CreatedIn >= 6 {
		settings = settings.WithDefaultProfile(head.Limits.Profile)
	}
	return resolvePermitTTL(h, head, settings)
}

// readContracts compiles the selected operation files.
func (s *Syncer) readContracts(sel selection) ([]*operation.Contract, error) {
	if sel.withOperations {
		return LoadContracts(s.cfg.Home, s.registeredDigest)
	}
	var files []string
	for _, name := range sel.only.Operations {
		file := filepath.Join(s.cfg.Home.OperationsDir(), filepath.Base(string(name))+".yaml")
		if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
			files = append(files, file)
		}
	}
	return loadContractFiles(files, s.registeredDigest)
}

// checkExpressions rejects new operation versions with an expression that can never be evaluated.
// At a start, it only logs a warning for an operation's first version, which cannot displace one
// that works.
func (s *Syncer) checkExpressions(contracts []*operation.Contract, atStart bool) error {
	var errs []error
	for _, c := range contracts {
		if s.registeredDigest(OperationVersion{c.Name, c.Version}) != "" {
			continue
		}
		switch faults := c.Unevaluable(); {
		case len(faults) == 0:
		case atStart && !slices.ContainsFunc(s.cfg.Ledger.State().Operations(), func(o *aggregate.Operation) bool { return o.Contract.Name == c.Name }):
			s.cfg.Logger.Warn("possible mistake in an operation file", "warning", faults.Error())
		default:
			errs = append(errs, faults)
		}
	}
	return errors.Join(errs...)
}

// checkContracts logs the contracts' warnings and validates their certificates and keys. If a
// version is already registered, an invalid certificate or key causes only a warning, so that it
// cannot prevent the node from starting.
func (s *Syncer) checkContracts(contracts []*operation.Contract) error {
	var errs []error
	for _, c := range contracts {
		warnings := c.Warnings()
		if invalid := c.CheckSecrets(s.cfg.Secret); s.registeredDigest(OperationVersion{c.Name, c.Version}) != "" {
			warnings = slices.Concat(warnings, []operation.Fault(invalid))
		} else if len(invalid) > 0 {
			errs = append(errs, invalid)
		}
		for _, w := range warnings {
			s.cfg.Logger.Warn("possible mistake in an operation file", "warning", w.String())
		}
	}
	return errors.Join(errs...)
}

// checkOperatorRemains returns an error if loading users would remove the last operator, as can
// happen if the users file is empty or missing.
func (s *Syncer) checkOperatorRemains(users []events.User) error {
	isOperator := func(u events.User) bool { return u.Role == events.RoleOperator }
	if slices.ContainsFunc(s.cfg.Ledger.State().Users(), isOperator) && !slices.ContainsFunc(users, isOperator) {
		return fmt.Errorf("%s: the change would remove the last operator; keep at least one user with the operator role", s.cfg.Home.UsersFile())
	}
	return nil
}

// registeredDigest is a [Registry] that looks up the operations recorded in the log.
func (s *Syncer) registeredDigest(v OperationVersion) events.Digest {
	if known := s.cfg.Ledger.State().Operation(v.Name, v.Number); known != nil {
		return known.Contract.Digest
	}
	return ""
}

// policyOperations returns the operations that a policy may refer to: those in the given contracts
// and those already registered.
func (s *Syncer) policyOperations(contracts []*operation.Contract) []policy.Operation {
	for _, o := range s.cfg.Ledger.State().Operations() {
		contracts = append(contracts, o.Contract)
	}
	return policyVocabulary(contracts)
}

// policyVocabulary returns, for each contract, the operation name and the attributes that a policy
// can refer to.
func policyVocabulary(contracts []*operation.Contract) []policy.Operation {
	out := make([]policy.Operation, len(contracts))
	for i, c := range contracts {
		out[i] = policy.Operation{Name: c.Name, Exposes: c.Exposes, Units: c.Units}
	}
	return out
}

// ReadPolicy parses a policy file and validates it against contracts.
func ReadPolicy(contracts []*operation.Contract, file string) (*policy.Policy, error) {
	if err := checkHiddenArguments(file, contracts); err != nil {
		return nil, err
	}
	text, err := loadPolicy(file, policyVocabulary(contracts))
	if err != nil {
		return nil, err
	}
	p, err := policy.Parse(text, nil)
	if errs, ok := errors.AsType[policy.Faults](p.CheckQuorums()); ok {
		return nil, errs.In(file)
	}
	return p, err
}

// loadPolicy reads a policy file, validates it against the given operations and returns its
// contents.
func loadPolicy(file string, operations []policy.Operation) ([]byte, error) {
	text, err := home.ReadPolicy(file)
	if err != nil {
		return nil, fmt.Errorf("policy: %w", err)
	}
	_, err = policy.Parse(text, operations)
	if errs, ok := errors.AsType[policy.Faults](err); ok {
		err = errs.In(file)
	}
	return text, err
}
