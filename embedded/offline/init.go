package offline

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/projector/anchor"
)

// ErrReplicas is returned when the external server cannot provide the configured number of
// replicas.
var ErrReplicas = errors.New("the NATS server cannot provide the configured number of log replicas")

// InitOptions configures [Init]. Data is the new data directory.
type InitOptions struct {
	Data    string
	NATSURL string // if set, the log is stored on the external NATS server at this URL
	// NKeyFile is the seed file of the ledger's NATS user. By default, it is created in Data.
	NKeyFile string
	NATS     natsconn.Settings // additional settings for the external server
	// Profile selects a preset of limits: [home.ProfileService], or "local" (the default).
	Profile string
	Logger  *slog.Logger
}

// InitResult describes the ledger that [Init] created.
type InitResult struct {
	LedgerID string `json:"ledger_id"`
	Data     string `json:"data"`
	// Keys lists the key files. There is one for each role, and one for the ledger itself.
	Keys []string `json:"keys"`
	// NKeyFile is the key file that the ledger uses to connect to an external server.
	NKeyFile string `json:"nkey,omitzero"`
}

// Init creates a new ledger, including its data directory, keys, streams, first entries and anchor.
// A running node never creates the log (invariant M2). Init fails if the directory already
// contains a ledger, or if the server has a stream that belongs to another ledger.
//
// If Init is interrupted, calling it again resumes the work. This lets you configure an external
// server between two calls: Init returns [site.ErrServer] until the server has been configured.
func Init(ctx context.Context, o InitOptions) (InitResult, error) {
	opts := site.WithDefaults(site.Options{Data: o.Data, Listen: "127.0.0.1:0", NATSURL: o.NATSURL, NKeyFile: o.NKeyFile, NATS: o.NATS, Logger: o.Logger})
	firstPolicy, err := choosePolicy(o.Data)
	if err != nil {
		return InitResult{}, err
	}
	h, err := home.Init(o.Data, newLedgerFiles(o.Data, o.Profile, o.NATSURL != ""), func(h *home.Home) (err error) {
		if opts.NATSURL != "" && opts.NKeyFile == "" {
			if opts.NKeyFile, err = h.LedgerKeyFile(); err != nil {
				return err
			}
		}
		return initLedger(ctx, opts, h, firstPolicy)
	})
	if err != nil {
		return InitResult{}, err
	}
	return InitResult{LedgerID: string(h.LedgerID()), Data: h.Dir(), Keys: h.SeedFiles(), NKeyFile: opts.NKeyFile}, nil
}

// choosePolicy returns the owner's policy, if the directory has one, and otherwise the default.
func choosePolicy(data string) (string, error) {
	h, err := home.Inspect(data, "")
	if err != nil {
		return policy.Default, nil //nolint:nilerr // home.Init refuses the directory
	}
	if text, _ := home.ReadPolicy(h.PolicyFile()); string(text) == policy.Default || !site.PathExists(h.PolicyFile()) {
		return policy.Default, nil
	}
	text, err := readFirstPolicy(h)
	if err != nil {
		return "", fmt.Errorf("no ledger was created, because %w", err)
	}
	return text, nil
}

// newLedgerFiles returns the first policy and settings of a ledger.
func newLedgerFiles(data, profile string, isExternal bool) home.InitOptions {
	o := home.InitOptions{Policy: policy.Default, Settings: home.ConfigTemplate, Now: time.Now(), External: isExternal}
	if profile == home.ProfileService {
		free := int64(0)
		if !isExternal {
			free = site.FreeDiskSpace(findExistingDir(data))
		}
		o.Settings = home.ServiceSettings(free)
	}
	o.Settings = withNewQueueShare(o.Settings)
	return o
}

// findExistingDir returns a directory, which may be a mount point, or else its nearest ancestor that exists.
func findExistingDir(dir string) string {
	for !site.PathExists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// PrepareKeys creates the keys and files of a ledger that does not exist yet, from which an external
// server can be configured. [Init] later creates the ledger with them.
func PrepareKeys(data, config string) (*home.Home, error) {
	o := newLedgerFiles(data, home.ProfileService, true)
	o.Config, o.Unattended = config, true
	return home.Prepare(data, o)
}

// initLedger connects to the server, and creates the streams, the first entries and the anchor.
func initLedger(ctx context.Context, o site.Options, h *home.Home, firstPolicy string) error {
	cfg, err := h.LoadConfig()
	if err != nil {
		return err
	}
	if h.HasOwnConfigDir() {
		cfg = cfg.WithDefaultProfile(home.ProfileService)
	}
	conns, err := site.Connect(ctx, o, h, cfg)
	if err != nil {
		return err
	}
	if err = conns.CheckMaxPayload(natsserver.MaxPayload); err == nil {
		err = establishLedger(ctx, conns, h, cfg, firstPolicy, o.Private.Step)
	}
	return errors.Join(err, conns.Close(ctx))
}

// createLog creates the log's stream. If an interrupted [Init] has already created the stream for
// this ledger, createLog attaches to it instead.
func createLog(ctx context.Context, js jetstream.JetStream, c eventlog.Config) (*eventlog.Stream, error) {
	if err := site.CheckCompression(js.Conn(), c.Compression); err != nil {
		return nil, err
	}
	log, err := eventlog.Create(ctx, js, c)
	if !errors.Is(err, eventlog.ErrExists) {
		return log, wrapReplicasError(err, c.Replicas)
	}
	if of, e := eventlog.MadeFor(ctx, js); e != nil || of != c.LedgerID {
		return nil, errors.Join(err, e)
	}
	return eventlog.Attach(ctx, js, c)
}

// wrapReplicasError wraps err in [ErrReplicas] if err indicates that the server is not clustered or
// that its cluster is too small. Other errors are returned unchanged.
func wrapReplicasError(err error, replicas int) error {
	if refused, ok := errors.AsType[*jetstream.APIError](err); ok && (refused.ErrorCode == errNotClustered || refused.ErrorCode == errNoPeers) {
		return fmt.Errorf("%w: %d: %w", ErrReplicas, replicas, err)
	}
	return err
}

// These are JetStream error codes for which the NATS client library does not define constants.
const (
	errNoPeers      jetstream.ErrorCode = 10005
	errNotClustered jetstream.ErrorCode = 10074
)

func newLogConfig(id events.LedgerID, replicas int, cfg home.Config) eventlog.Config {
	return site.WithArchive(eventlog.Config{LedgerID: id, Replicas: replicas, MaxBytes: int64(cfg.Limits.LogBytes), Compression: site.StoreCompression(cfg.Compression)}, cfg)
}

func establishLedger(ctx context.Context, conns *site.Connections, h *home.Home, cfg home.Config, firstPolicy string, step site.StepHook) error {
	js := conns.JS
	if conns.IsShared() {
		// Only an account limit error is returned here. For any other problem, creating the log
		// below fails with a more specific error.
		if err := checkAccountLimits(ctx, js, cfg); errors.Is(err, ErrAccountLimits) {
			return err
		}
	}
	log, err := createLog(ctx, js, newLogConfig(h.LedgerID(), conns.Replicas(cfg), cfg))
	if err != nil {
		return fmt.Errorf("create the log: %w", err)
	}
	if err := intake.Create(ctx, js, newIntakeConfig(cfg, conns.Replicas(cfg))); err != nil {
		return err
	}
	key, err := site.LoadPayloadKey(h)
	if err != nil {
		return err
	}
	payloads := site.SealedStoreConfig(cfg, conns.Replicas(cfg))
	if conns.Server != nil { // an external server may lack the room, so a node grows that stream later
		payloads.Bytes = cfg.PayloadLimit(int64(cfg.Limits.LogBytes))
	}
	if err := sealed.Create(ctx, js, payloads, key); err != nil {
		return err
	}
	status, err := log.Status(ctx)
	if err != nil {
		return err
	}
	if err := makeArchiveDir(cfg.Archive.Dir, status); err != nil {
		return err
	}
	users, err := h.Users()
	if err == nil {
		err = h.FitsLog(users)
	}
	if err != nil {
		return err
	}
	fingerprint := status.Fingerprint(h.LedgerID())
	writer := events.Incarnation(site.NewID())
	l := ledger.New(ledger.Config{Writer: writer, Read: site.Now, Entropy: rand.Reader}, log, aggregate.New())
	defer leadership.Spawn(ctx, l.Run)()
	for _, c := range []aggregate.Command{
		aggregate.OpenLedger{LedgerID: h.LedgerID(), Writer: writer, Node: h.Node(cfg), Program: site.Program, Limits: cfg.LedgerLimits(), Fingerprint: fingerprint,
			Store: conns.DescribeStore(status)},
		aggregate.ChangeAccess{Users: users},
		aggregate.ChangePolicy{Text: firstPolicy},
	} {
		if o, err := l.Do(ctx, events.SystemActor, c); err != nil {
			return err
		} else if o.Refusal != nil {
			return o.Refusal
		}
		if err := step.CallAfter(fmt.Sprintf("append %T", c), nil); err != nil {
			return finalError{err}
		}
		// An earlier attempt or another node may have finished, and the rules may have changed since.
		// A node that begins after this check fences this writer.
		if _, _, revision := l.State().Policy(); revision > 0 {
			break
		}
	}
	head := l.State().Head()
	return anchor.Create(vfs.Default, h.AnchorDir(), anchor.Mark{LedgerID: h.LedgerID(), Fingerprint: fingerprint, Seq: head.Seq, SHA256: head.SHA256,
		Time: events.InstantOf(time.Now())})
}
