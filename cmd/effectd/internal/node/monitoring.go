package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// MonitoringCmd writes the alert rules and the dashboard to a directory.
type MonitoringCmd struct {
	Out string `default:"." placeholder:"DIR" type:"path" help:"Output directory (default: the current directory)."`
}

// Run implements the command.
func (c *MonitoringCmd) Run(e *cli.Env) error {
	files, err := fs.Glob(e.Bundled, "monitoring/*")
	if err := errors.Join(err, os.MkdirAll(c.Out, 0o755)); err != nil {
		return err
	}
	written := make([]string, len(files))
	for i, name := range files {
		text, err := fs.ReadFile(e.Bundled, name)
		if err != nil {
			return err
		}
		written[i] = filepath.Join(c.Out, "effectd-"+filepath.Base(name))
		if err := os.WriteFile(written[i], text, 0o644); err != nil {
			return err
		}
	}
	e.Show(struct {
		Written []string `json:"written"`
	}{written}, func(p *cli.Page) {
		p.Field("written", strings.Join(written, ", "))
		p.Field("token", "give Prometheus a copy of keys/metrics.token from the node's data directory, as authorization.credentials_file")
	})
	return nil
}
