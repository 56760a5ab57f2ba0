package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// create creates a ledger, or finishes one that a node has begun to create (invariant M15).
//
// On an external server, creating the log's stream decides the ledger's ID and its first keys in one
// step. Any node can do the rest, and the log fences a node that another one has replaced.
func (b *bootstrapAttempt) create(ctx context.Context) error {
	refuse := func(err error) error { return fmt.Errorf("no ledger was created, because %w", err) }
	if err := b.checkNoEarlierLedger(ctx); err != nil {
		return refuse(b.yield(ctx, b.home, err))
	}
	if err := b.Private.Step.CallAfter("look for an earlier ledger", nil); err != nil {
		return finalError{err}
	}
	setup := newLedgerFiles(b.Data, home.ProfileService, b.server != nil)
	setup.Config, setup.Unattended = b.Config, true
	text, err := readFirstPolicy(b.home)
	if err != nil {
		return finalError{refuse(err)}
	}
	var ring *keyring.Keyring
	if s := b.server; s != nil {
		release, err := s.takeTurn(ctx)
		if err != nil {
			return err
		}
		defer release()
		if err := s.checkNoNodeRuns(ctx); err != nil {
			return refuse(err)
		}
		if ring, err = b.claimLog(ctx); err != nil {
			return err
		}
	}
	if ring != nil {
		setup.Creates = ring.LedgerID
	}
	h, err := home.Init(b.Data, setup, func(h *home.Home) error {
		if err := backupLocation(b.backup).claim(ctx, h.LedgerID()); err != nil {
			return refuse(b.yield(ctx, h, err))
		}
		if ring != nil {
			first := keyring.InUse{Payloads: ring.NewestFirst(events.KeyOfPayloads)[0].Public}
			if err := ring.Install(h, first, site.Now().Wall); err != nil {
				return err
			}
		}
		if err := rulesync.AddServiceProfile(h); err != nil {
			b.Logger.Warn("the ledger gets the profile \"local\", for 10,000 effects by default; set limits.profile to \"service\"", "file", h.ConfigFile(), "error", err)
		}
		if b.server == nil {
			if err := sizeLogForDisk(h); err != nil {
				return err
			}
		}
		opts := b.Options
		opts.Listen, opts.Logger = "127.0.0.1:0", slog.New(slog.DiscardHandler) // an empty store is no reason to warn
		if err := initLedger(ctx, opts, h, text); err != nil {
			return err
		}
		return b.copyAnchor(h, true)
	})
	if err != nil {
		return markFinal(err)
	}
	b.Logger.Warn("created a new ledger; from now on, use --bootstrap instead of --bootstrap=create", "ledger", h.LedgerID())
	return nil
}

// sizeLogForDisk gives a new ledger the log_bytes of init, unless the owner's effectd.yaml names another
// size or profile.
func sizeLogForDisk(h *home.Home) error {
	c, err := h.LoadConfig()
	if err != nil || c.WithDefaultProfile(home.ProfileService).Limits.Profile != home.ProfileService {
		return err
	}
	generated, err := home.ParseConfig(h.ConfigFile(), []byte(home.ServiceSettings(site.FreeDiskSpace(h.Dir()))))
	if err != nil {
		return err
	}
	return h.SetDefaultLimits(c, events.Limits{LogBytes: int64(generated.Limits.LogBytes)})
}

// yield withdraws the directory's claim if err reports another one, so that a later attempt of
// either node can succeed. On an external server, another node may have finished the same ledger.
func (b *bootstrapAttempt) yield(ctx context.Context, h *home.Home, err error) error {
	if b.server != nil || !errors.Is(err, errClaimed) || h.LedgerID() == "" {
		return err
	}
	return errors.Join(err, backupLocation(b.backup).withdraw(ctx, h.LedgerID()))
}

// checkNoEarlierLedger returns an error unless every place that this node knows of can be read, and
// has no trace of a ledger other than the unfinished one.
func (b *bootstrapAttempt) checkNoEarlierLedger(ctx context.Context) error {
	h, s := b.home, b.server
	var begun events.LedgerID
	switch {
	case b.isRestoring || h.Joined():
		return fmt.Errorf("%s has begun to restore or join ledger %s", h.Dir(), h.LedgerID())
	case site.PathExists(home.SpareDir(h.Dir())):
		return fmt.Errorf("%s has the spare of an earlier ledger", h.Dir())
	case s == nil:
		begun = h.LedgerID()
	case !s.hasLog && len(s.streams) > 0:
		return fmt.Errorf("the server has streams of an earlier ledger: %s", strings.Join(s.streams, ", "))
	case slices.Contains(s.streams, wire.FeedStream) || slices.Contains(s.streams, wire.HeadStream):
		return errors.New("a node has already served the incomplete log on the server")
	case s.hasLog && s.firstKeys == "" && (s.ledger == "" || s.ledger != h.LedgerID()):
		return fmt.Errorf("the server has the stream %s, which an init or a restore has not finished; repeat that command", wire.LogStream)
	default:
		begun = s.ledger
	}
	if h.HasOwnConfigDir() { // its effectd.yaml may name the backup
		if !hasOwnersFiles(h.ConfigDir()) {
			return fmt.Errorf("the configuration directory %s is missing or empty; mount it, or add an effectd.yaml", h.ConfigDir())
		}
	}
	if of, err := h.LedgerOfKeys(); err != nil {
		return err
	} else if of != "" && (of != begun || s == nil) {
		return fmt.Errorf("%s is a key of ledger %s", h.HeadKeyFile(), of)
	}
	if b.Anchor != "" && site.PathExists(filepath.Join(b.Anchor, "anchor")) {
		// An interrupted attempt on the embedded server starts over, and may have left its anchor.
		if mark, err := anchor.Read(vfs.Default, b.Anchor); err != nil || s != nil || mark.LedgerID != h.LedgerID() {
			return fmt.Errorf("%s has the anchor of an earlier ledger", b.Anchor)
		}
	}
	if dir := b.config.Archive.Dir; dir != "" {
		if found, err := archive.HasSegments(dir); err != nil {
			return fmt.Errorf("the archive in %s cannot be read: %w", dir, err)
		} else if found {
			return fmt.Errorf("the archive in %s has entries of an earlier ledger", dir)
		}
	}
	return backupLocation(b.backup).checkVacant(ctx, begun)
}

// readFirstPolicy validates the configuration files, and returns the policy with which the ledger
// begins. The default policy is never in force if the owner has supplied one.
func readFirstPolicy(h *home.Home) (string, error) {
	contracts, err := rulesync.LoadContracts(h, rulesync.NothingRegistered)
	if err == nil {
		_, _, err = rulesync.CheckRefusals(contracts, rulesync.NothingRegistered, events.NewestLogFormat)
	}
	if err == nil {
		retired, _ := h.Retired() // the first load reports the error
		err = errors.Join(rulesync.CheckDroppedKeys(contracts, retired, nil), h.CheckFirstRetention())
	}
	if err == nil {
		_, err = h.Users()
	}
	switch {
	case err != nil:
		return "", fmt.Errorf("the configuration is invalid: %w", err)
	case site.PathExists(h.PolicyFile()):
	case !h.HasOwnConfigDir() || atomicfile.Write(h.PolicyFile(), []byte(policy.Default), 0o644) == nil:
		return policy.Default, nil
	}
	if _, err := rulesync.ReadPolicy(contracts, h.PolicyFile()); err != nil {
		return "", fmt.Errorf("the configuration is invalid: %w", err)
	}
	text, err := home.ReadPolicy(h.PolicyFile())
	return string(text), err
}

// claimLog creates the log's stream, unless it exists, and returns the first keys that it has. They
// are nil if the stream was created for this directory's own keys.
func (b *bootstrapAttempt) claimLog(ctx context.Context) (*keyring.Keyring, error) {
	s := b.server
	if !s.hasLog {
		if err := checkAccountLimits(ctx, s.js, b.config); errors.Is(err, ErrAccountLimits) {
			return nil, fmt.Errorf("%w; %s", err, AccountRemedy)
		}
		if err := site.CheckCompression(s.js.Conn(), site.StoreCompression(b.config.Compression)); err != nil {
			return nil, err
		}
		id := cmp.Or(b.home.LedgerID(), events.LedgerID(site.NewID()))
		ring, err := keyring.Generate(b.home, id)
		if err != nil {
			return nil, err
		}
		stream := newLogConfig(id, b.config.Replicas, b.config).StreamConfig()
		if stream.Metadata[site.FirstKeysEntry], err = site.SealFirstKeys(b.Options, ring); err != nil {
			return nil, err
		}
		_, err = s.js.CreateStream(ctx, stream)
		if err = wrapReplicasError(err, b.config.Replicas); errors.Is(err, ErrReplicas) {
			return nil, fmt.Errorf("%w; use a cluster, or set \"replicas: 1\" in %s if one copy of the log is enough", err, b.home.ConfigFile())
		} else if err != nil {
			return nil, fmt.Errorf("create the log: %w", err)
		}
		if s, err = inspectServer(ctx, s.conns); err != nil {
			return nil, err
		} else if s.ledger != id {
			return nil, errOtherNodesTurn
		}
		if err := b.Private.Step.CallAfter("create the log", nil); err != nil {
			return nil, finalError{err}
		}
	}
	if s.firstKeys == "" {
		return nil, nil
	}
	ring, _, err := site.OpenFirstKeys(b.Options, s.firstKeys)
	if err != nil {
		return nil, finalError{fmt.Errorf("cannot decrypt the keys of the ledger that another node has begun to create: %w; check %s", err, b.RootKeys.Source())}
	}
	return ring, nil
}
