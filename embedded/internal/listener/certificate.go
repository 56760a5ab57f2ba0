package listener

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
)

// Certificate returns nil if none of the node's listeners uses TLS.
func (l *Set) Certificate() *site.ServerCert { return cmp.Or(l.Connections.Cert, l.cert.Load()) }

// loadWebCert loads the configured certificate, unless another listener has.
func (l *Set) loadWebCert() error {
	if l.Certificate() != nil {
		return nil
	}
	cert, err := site.LoadServerCert(l.Dir.Config.TLS)
	if err == nil {
		l.cert.Store(cert)
	}
	return err
}

// ReloadCertificate reads the files of the listeners' own certificate again.
func (l *Set) ReloadCertificate() {
	if err := l.cert.Load().Load(l.Dir.Config.TLS); err != nil {
		l.Dir.Options.Logger.Error("cannot reload the HTTP API certificate; keeping the previous certificate", "error", err)
	}
}

// Describe adds the expiry of the served certificate to a view.
func (l *Set) Describe(v *monitor.View) {
	if cert := l.Certificate(); cert != nil {
		v.Certificate = cert.Current.Load().NotAfter
	}
}

const (
	certificateCheck = "certificate_files"
	// renewalGrace is how long a renewal may take to write both files.
	renewalGrace = 30 * time.Second
)

// FollowCertificate serves a renewed certificate as soon as its files are complete, until ctx is canceled.
func (l *Set) FollowCertificate(ctx context.Context, changed func()) {
	cert := l.Certificate()
	for cert != nil && wait.For(ctx, wait.UntilTick(site.HealthInterval)) {
		hasChanged, err := cert.Renew(l.Dir.Config.TLS, time.Now())
		if err != nil {
			l.Monitor.Raise(monitor.Problem{Check: certificateCheck, Warning: true, After: renewalGrace,
				Message: "this node still serves its previous certificate: " + err.Error() + `; repair the files in "tls"`})
			continue
		}
		l.Monitor.Clear(certificateCheck)
		if hasChanged {
			changed()
		}
		if hasChanged && cert.Next.Load() == nil {
			l.Dir.Options.Logger.Info("serving a renewed certificate", "expires", cert.Current.Load().NotAfter)
		}
	}
}
