package agent

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
)

// UnwrapCmd restores the entries that WrapCmd has replaced.
type UnwrapCmd struct {
	stateDirFlag
	File string `arg:"" type:"path" help:"The MCP client's configuration."`
}

// Run implements the command. It needs no node, and does not change the log.
func (c *UnwrapCmd) Run(e *cli.Env) error {
	file, err := clientconfig.Read(c.File)
	if err != nil {
		return clierr.Hint(err, "if the file is lost or damaged, copy its original from secrets/wrap-USER.original in the data directory")
	}
	if wrap.DataDir(file) == "" {
		return errors.New(file.Path + " has no wrapped server, so nothing was changed")
	}
	dir, err := c.dir(e, file)
	if err != nil {
		return err
	}
	h, err := home.Open(dir, "")
	if err != nil {
		return err
	}
	unlock, err := lockWrapRecords(e, dir)
	if err != nil {
		return err
	}
	defer unlock()
	u, err := wrap.Unwrap(h, file)
	if err != nil {
		return err
	}
	if len(u.Restored) > 0 {
		e.Show(struct {
			File string `json:"file"`
			wrap.Unwrapped
		}{file.Path, u}, func(p *cli.Page) { printUnwrapped(p, h, file.Path, u) })
	}
	if len(u.Foreign) > 0 {
		return clierr.Hint(fmt.Errorf("the ledger in %s does not have the original of %s", dir, cli.Sanitize(strings.Join(u.Foreign, ", "))),
			"pass --data with the directory of the ledger that wrapped it; if that ledger was deleted, write the server's settings again")
	}
	return nil
}

func printUnwrapped(p *cli.Page, h *home.Home, path string, u wrap.Unwrapped) {
	p.Line("Restored " + strings.Join(u.Restored, ", ") + " in " + path + ". Restart your MCP client.")
	if len(u.Merged) > 0 {
		p.Line("Kept your edits of " + strings.Join(u.Merged, ", ") + ".")
	}
	for _, w := range u.Warnings {
		p.Line("warning: " + w)
	}
	p.Line("The ledger keeps its log, its waiting calls and the servers' secrets. To stop its node, run: effectd stop --data " + hint.Quote(h.Dir()))
	if others := findWrappedFiles(h); len(others) > 0 {
		p.Line("The ledger is still used by " + strings.Join(others, ", ") + ".")
	} else {
		p.Line("If nothing else uses the ledger and you do not need its log, you can then delete " + h.Dir() + ".")
	}
}

// findWrappedFiles returns the files that are known to use the ledger, for use in messages.
func findWrappedFiles(h *home.Home) []string {
	records, _ := wrap.ReadRecords(h) // empty on error
	return records.FilesInUse()
}
