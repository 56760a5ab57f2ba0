package embedded

import (
	"context"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	certificateCheck = "certificate_files"
	// renewalGrace is how long a renewal may take to write both files.
	renewalGrace = 30 * time.Second
)

// followCertificate serves a renewed certificate as soon as its files are complete, until ctx is canceled.
func (n *Node) followCertificate(ctx context.Context) {
	cert := n.certificate()
	for cert != nil && wait.For(ctx, wait.UntilTick(site.HealthInterval)) {
		hasChanged, err := cert.Renew(n.dir.Config.TLS, time.Now())
		if err != nil {
			n.monitor.Raise(monitor.Problem{Check: certificateCheck, Warning: true, After: renewalGrace,
				Message: "this node still serves its previous certificate: " + err.Error() + `; repair the files in "tls"`})
			continue
		}
		n.monitor.Clear(certificateCheck)
		if hasChanged {
			n.announcer.publishCertificate()
		}
		if hasChanged && cert.Next.Load() == nil {
			n.logger.Info("serving a renewed certificate", "expires", cert.Current.Load().NotAfter)
		}
	}
}
