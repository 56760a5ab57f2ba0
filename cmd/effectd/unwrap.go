package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
)

// unwrapCmd restores the entries that wrapCmd has replaced.
type unwrapCmd struct {
	stateDirFlag
	File string `arg:"" type:"path" help:"The MCP client's configuration."`
}

// Run implements the command. It needs no node, and does not change the ledger.
func (c *unwrapCmd) Run(e *env) error {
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
	records, err := wrap.Records(h)
	if err != nil {
		return err
	}
	text, restored, foreign := wrap.Restore(file, records)
	if err := file.Write(text); err != nil {
		return err
	}
	if len(restored) > 0 {
		e.show(struct {
			File     string   `json:"file"`
			Restored []string `json:"restored"`
		}{file.Path, restored}, func(p *page) {
			p.line("Restored " + strings.Join(restored, ", ") + " in " + file.Path + ". Restart your MCP client.")
			p.line("The ledger keeps its log and the servers' secrets. To stop its node, run: effectd stop --data " + shellQuote(dir))
		})
	}
	if len(foreign) > 0 {
		return clierr.Hint(fmt.Errorf("the ledger in %s does not have the original of %s", dir, sanitize(strings.Join(foreign, ", "))),
			"pass --data with the directory that the entry names")
	}
	return nil
}
