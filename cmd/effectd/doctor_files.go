package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector/anchor"
)

// The doctor's checks of files. None of them writes.

func (c *doctorCmd) directory() (*home.Home, diagnosis) {
	h, err := home.Open(c.Data, c.Config)
	if err != nil {
		do := nameDirectory + "; to make a new ledger: effectd init --data " + shellWord(c.Data)
		if errors.Is(err, events.ErrNewer) {
			do = startNewer
		}
		if errors.Is(err, os.ErrPermission) {
			do = "run this as the user who owns the directory: sudo -u USER effectd doctor --data " + shellWord(c.Data)
		}
		return nil, fault("directory", err.Error(), do)
	}
	return h, fine("directory", h.Dir()+" holds ledger "+string(h.LedgerID()))
}

func configuration(h *home.Home) (home.Config, diagnosis) {
	cfg, err := h.LoadConfig()
	if err != nil {
		return home.Config{}, fault("configuration", err.Error(), "correct "+h.ConfigFile())
	}
	return cfg, fine("configuration", h.ConfigFile())
}

// keys wants the seeds to be readable by their owner alone.
func keys(h *home.Home) diagnosis {
	files, err := filepath.Glob(filepath.Join(h.KeysDir(), "*.nk"))
	if err != nil || len(files) == 0 {
		return fault("keys", "none in "+h.KeysDir(), "effectd user add --data "+shellWord(h.Dir())+" --role ROLE NAME")
	}
	if _, err := os.Stat(h.HeadKeyFile()); err == nil {
		files = append(files, h.HeadKeyFile())
	}
	for _, file := range files {
		if open, err := openToOthers(file); err != nil {
			return fault("keys", err.Error(), "make it readable for the user that runs effectd")
		} else if open {
			return fault("keys", file+" can be read by others", "chmod 600 "+file+"; if somebody may have read it, make a new key")
		}
		if file == h.HeadKeyFile() {
			if _, err := h.HeadKey(); err != nil {
				return fault("keys", err.Error(), "restore it from a backup: auditors know its public half")
			}
			continue
		}
		if _, err := home.PublicKeyOf(file); err != nil {
			return fault("keys", err.Error(), "restore it from a backup, or remove the user and add it again")
		}
	}
	return fine("keys", count(len(files), "key", "keys")+", readable by the owner alone")
}

// store wants the streams and the anchor to be there; whether they agree is for
// verify to say.
func (c *doctorCmd) store(h *home.Home) diagnosis {
	if _, err := os.Stat(filepath.Join(h.NATSDir(), "jetstream")); err != nil && !h.Elsewhere() {
		return fault("store", "the streams are missing: "+h.NATSDir(), "restore them from a backup; they are never made again")
	}
	dir := c.Anchor
	if dir == "" {
		dir = h.AnchorDir()
	}
	mark, err := anchor.Read(vfs.Default, dir)
	if err != nil {
		return fault("store", err.Error()+": "+dir, "restore it from a backup; without it a shortened log is not noticed")
	}
	return fine("store", fmt.Sprintf("the anchor has seen entry %d; effectd verify compares the log with it", mark.Seq))
}

// openToOthers reports whether others than its owner can use a file: its own mode lets them, and
// no directory above it keeps them out.
func openToOthers(file string) (bool, error) {
	const use, enter = 0o077, 0o011
	info, err := os.Stat(file)
	if err != nil || info.Mode().Perm()&use == 0 {
		return false, err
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

func users(h *home.Home) diagnosis {
	all, err := h.Users()
	if err == nil {
		err = h.FitsLog(all)
	}
	switch {
	case err != nil:
		return fault("users", err.Error(), "correct "+h.UsersFile())
	case len(all) == 0:
		return fault("users", "nobody may connect", "effectd user add --data "+shellWord(h.Dir())+" --role ROLE NAME")
	}
	return fine("users", count(len(all), "user", "users"))
}

// disk compares the free space with the reserve below which nothing is written.
func disk(h *home.Home, cfg home.Config) diagnosis {
	var s unix.Statfs_t
	if err := unix.Statfs(h.Dir(), &s); err != nil {
		return fault("disk", err.Error(), "")
	}
	free := int64(s.Bavail) * s.Bsize
	says := size(free) + " free"
	switch reserve := int64(cfg.DiskReserve); {
	case free < reserve:
		return fault("disk", says+", below the reserve of "+size(reserve)+": no new effect is taken", "make room, or lower disk_reserve in "+h.ConfigFile())
	case 4*free < 5*reserve: // as the node itself warns
		return warning("disk", says+"; below "+size(reserve)+" no new effect is taken", "make room")
	}
	return fine("disk", says)
}

// operations compiles every contract, and names the files that are none.
func (c *doctorCmd) operations(e *env, h *home.Home) ([]*operation.Contract, []diagnosis) {
	contracts, err := c.contracts(e, h)
	d := fine("operations", count(len(contracts), "contract compiles", "contracts compile"))
	switch {
	case err != nil:
		d = fault("operations", strings.ReplaceAll(err.Error(), "\n", "; "), "correct the file")
	case len(contracts) == 0:
		d = warning("operations", "none in "+h.OperationsDir(), "nothing can be asked for until there is one")
	}
	all := []diagnosis{d}
	for _, w := range loadWarnings(contracts) {
		all = append(all, warning("operations", w, ""))
	}
	for _, says := range outlived(contracts) {
		all = append(all, warning("operations", says, renew))
	}
	if _, others, err := h.OperationFiles(); err == nil && len(others) > 0 {
		all = append(all, warning("operations", "not read: "+strings.Join(others, ", "), "contracts end in .yaml or .yml; move other files away"))
	}
	return contracts, all
}

// owner parses the policy. It may name operations of earlier files, so unknown
// ones are no fault here.
func owner(h *home.Home) diagnosis {
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return fault("policy", err.Error(), "correct it, or restore it: without a policy nothing is allowed")
	}
	if _, err := policy.Parse(text, nil); err != nil {
		return fault("policy", strings.ReplaceAll(err.Error(), "\n", "; "), "correct "+h.PolicyFile()+": effectd policy check")
	}
	return fine("policy", h.PolicyFile())
}

// secretsOf looks for what the contracts read when they send.
func secretsOf(e *env, h *home.Home, contracts []*operation.Contract) []diagnosis {
	var out []diagnosis
	for _, c := range contracts {
		for _, name := range c.Secrets {
			out = append(out, secret(e, h, c.Name, name))
		}
		for _, f := range c.CheckSecrets(func(name string) (string, bool) {
			value, err := home.Secret(h.SecretsDir(), name)
			return value, err == nil
		}) {
			out = append(out, fault("secret", f.String(), "correct the secret; until then the operation sends nothing"))
		}
		if c.Payload == operation.PayloadProtected {
			out = append(out, payloadKey(h, c.Name))
		}
	}
	return out
}

// payloadKey looks for what seals the payloads of an operation.
func payloadKey(h *home.Home, op events.OperationName) diagnosis {
	file, about := h.PayloadKeyFile(), "the key of the protected payloads of "+string(op)
	open, err := openToOthers(file)
	if err != nil {
		if handed(h, filepath.Base(file)) {
			return fine("payloads", about+": a credential of the node's service")
		}
		return fault("payloads", about+" is missing: "+file, "restore it from a backup, or copy it from another node: no other one fits the log")
	}
	if open {
		return fault("payloads", about+" can be read by others", "chmod 600 "+file)
	}
	if _, err := h.PayloadKey(); err != nil {
		return fault("payloads", about+": "+err.Error(), "restore it from a backup, or copy it from another node")
	}
	return fine("payloads", about+": readable by the owner alone")
}

func secret(e *env, h *home.Home, op events.OperationName, name string) diagnosis {
	about := fmt.Sprintf("%s of %s", name, op)
	file := filepath.Join(h.SecretsDir(), name)
	if open, err := openToOthers(file); err == nil && open {
		return fault("secret", about+": "+file+" can be read by others", "chmod 600 "+file)
	} else if err == nil {
		if _, err := home.ReadSecret(file); err != nil && e.getenv(name) == "" {
			return fault("secret", about+": "+err.Error(), "write the secret into it; until then its effects end as no_effect, unsendable")
		}
		return fine("secret", about+": in a file")
	}
	if e.getenv(name) != "" {
		return fine("secret", about+": in this environment")
	}
	if handed(h, name) {
		return fine("secret", about+": a credential of the node's service")
	}
	return warning("secret", about+" is not there: its effects end as no_effect, unsendable", "write it to "+file+"; a node that has it in its environment, or as a credential of its service, needs no file")
}
