package embedded

import (
	"context"
	"encoding/json/v2"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/listener"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// An endWatch collects the facts that the list of ends needs besides the ledger's state.
type endWatch struct {
	dir         *site.Directory
	connections *site.Connections
	listeners   *listener.Set
	store       *store.Store
	credentials *monitor.Credentials
	snapshot    func() monitor.View
	forecaster  capacity.Forecaster // used only by run

	certificates atomic.Pointer[[]monitor.Certificate]
	space        atomic.Pointer[monitor.Space]
}

// savedEnds is the content of ends.json.
type savedEnds struct {
	Credentials monitor.CredentialTimes   `json:"credentials"`
	Growth      map[string]monitor.Growth `json:"growth,omitempty"`
	// Ends is only written, for the doctor of a stopped node.
	Ends []wire.End `json:"ends,omitempty"`
}

// The file is written more often after a start, so that a node that keeps crashing still gains a history.
const minEndsSaveInterval, maxEndsSaveInterval = 10 * time.Second, 10 * time.Minute

func endsFile(d *site.Directory) string { return filepath.Join(d.Home.Dir(), "ends.json") }

// loadEnds adds the saved times to credentials, and returns the saved growth. The file affects only
// warnings, so one that cannot be read counts as empty.
func loadEnds(d *site.Directory, credentials *monitor.Credentials) map[string]monitor.Growth {
	growth := map[string]monitor.Growth{}
	var saved savedEnds
	if text, err := os.ReadFile(endsFile(d)); err == nil && json.Unmarshal(text, &saved) == nil {
		credentials.Merge(saved.Credentials)
		maps.Copy(growth, saved.Growth)
	}
	return growth
}

func (w *endWatch) save() {
	v := w.snapshot()
	if v.Distrusted != "" { // the directory may no longer be this node's
		return
	}
	saved := savedEnds{w.credentials.Snapshot(v.State), w.forecaster.Growth, walltime.Convert(v.State.Head().Clock, v.Ends(monitor.Owner()))}
	if err := atomicfile.Write(endsFile(w.dir), events.CanonicalOf(saved), 0o600); err != nil {
		w.dir.Options.Logger.Warn("cannot save the use of tokens and the growth of the stores, so a restart would delay their warnings", "error", err)
	}
}

// run keeps the facts up to date until ctx is canceled. It has its own goroutine, so that a hung
// mount does not stop the node's health reports.
func (w *endWatch) run(ctx context.Context) {
	defer w.save()
	began := time.Now()
	for measured, saved := began, began; wait.For(ctx, wait.UntilTick(site.HealthInterval)); {
		now := time.Now()
		w.readCertificates()
		w.space.Store(new(w.forecaster.Forecast(now.Sub(measured))))
		measured = now
		interval := min(max(now.Sub(began)/4, minEndsSaveInterval), maxEndsSaveInterval)
		if now.Sub(saved) >= interval || w.credentials.HasNews() {
			w.save()
			saved = now
		}
	}
}

// describe completes a view with the latest facts.
func (w *endWatch) describe(v *monitor.View) {
	v.Credentials = w.credentials
	if certificates := w.certificates.Load(); certificates != nil {
		v.Certificates = *certificates
	}
	if space := w.space.Load(); space != nil {
		v.Space = *space
	}
}

// readCertificates updates the dates of what this node serves or presents, apart from the served
// certificate itself. It skips what it cannot read, which the code that uses it reports.
func (w *endWatch) readCertificates() {
	var all []monitor.Certificate
	if served := w.listeners.Certificate(); served != nil {
		all = monitor.ParseServedChain(served.Current.Load().Certificate.Certificate)
	}
	settings := w.connections.Settings
	if text, err := os.ReadFile(settings.Cert); err == nil {
		all = append(all, monitor.ParseChain(monitor.Certificate{Kind: monitor.NATSCertificate, Source: settings.Cert}, text)...)
	}
	if text, err := os.ReadFile(settings.Creds); err == nil {
		all = append(all, monitor.ParseJWTs(settings.Creds, string(text))...)
	}
	w.certificates.Store(new(append(all, w.readClientCertificates()...)))
}

func (w *endWatch) readClientCertificates() (all []monitor.Certificate) {
	bySecret := map[string]monitor.Certificate{}
	for _, o := range w.store.NewestState().Operations() {
		if o.Retired {
			continue
		}
		for _, names := range o.Contract.ClientCertificates() {
			bySecret[names.Cert] = monitor.Certificate{Kind: monitor.ClientCertificate, Source: names.Cert, KeySecret: names.Key,
				Contracts: append(bySecret[names.Cert].Contracts, o.Contract)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bySecret)) {
		text, _ := w.peekSecret(name)
		for _, c := range monitor.ParseChain(bySecret[name], []byte(text)) {
			c.IsSpare = c.Issuer != "" && w.isSpareIssuer(c, text)
			all = append(all, c)
		}
	}
	return all
}

// peekSecret reads a secret without logging a failure.
func (w *endWatch) peekSecret(name string) (string, bool) {
	text, err := w.dir.Secret(name)
	return text, err == nil
}

// isSpareIssuer reports whether every operation still presents a chain while the given member of it is invalid.
func (w *endWatch) isSpareIssuer(issuer monitor.Certificate, chain string) bool {
	at := time.Now()
	if at.After(issuer.NotBefore) && at.Before(issuer.NotAfter) {
		at = issuer.NotAfter
	}
	isChecked := map[operation.TLS]bool{}
	for _, contract := range issuer.Contracts {
		for _, t := range contract.ClientCertificates() {
			if t.Cert != issuer.Source || isChecked[t] {
				continue
			}
			isChecked[t] = true
			if dispatcher.CheckCertificate(t.Cert, chain, readCA(w.peekSecret, t, ""), at) != nil {
				return false
			}
		}
	}
	return true
}
