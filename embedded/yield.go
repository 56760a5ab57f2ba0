package embedded

import (
	"context"
	"errors"
	"os"

	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
)

// awaitDirectory blocks while a command has requested the data directory. Meanwhile it answers
// health checks, because a kubelet would otherwise kill the container, and the command with it.
func awaitDirectory(ctx context.Context, o site.Options) error {
	if !site.IsRequested(o.Data) {
		return nil
	}
	const reason = "waiting for a command, such as effectd recover, that is using the data directory"
	o.Logger.Info(reason)
	for _, address := range []string{o.Console, o.Metrics, o.API} {
		if address == "" {
			continue
		}
		s, err := startHealthServer(o, address)
		if err != nil {
			o.Logger.Warn("cannot answer health checks while waiting", "address", address, "error", err)
			continue
		}
		defer func() { _ = s.Stop(context.WithoutCancel(ctx)) }() // the node reports an address that is still in use
		s.Health(func() []string { return []string{reason} })
	}
	for site.IsRequested(o.Data) {
		if !wait.For(ctx, site.RequestPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// startHealthServer listens on one of a node's addresses, with TLS if the node would use it there.
func startHealthServer(o site.Options, address string) (*web.Server, error) {
	d, err := site.ReadDirectory(o)
	if err != nil {
		return nil, err
	}
	c := web.Config{Listen: address, TokenFile: d.Home.MetricsTokenFile(), Logger: o.Logger}
	isAlwaysPlain := o.NATSURL != "" && address == o.Metrics
	if site.Exposed("http://"+address) && !isAlwaysPlain {
		if cert, err := site.LoadServerCert(d.Config.TLS); err == nil {
			c.TLS = cert.Config()
		} else if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return web.Start(c)
}
