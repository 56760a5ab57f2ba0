// Command effectd is a gateway for actions that cannot be undone.
//
// The command line contains no domain rules. Every command calls the client, the embedded node or
// the audit. Package internal/root lists the commands, each with the package of its family, and
// package internal/cli is their shared core.
package main

import (
	"embed"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/root"
)

// bundled contains the example operations, the alert rules and the completion scripts. They are
// embedded here, because a package can embed only the files below its own directory.
//
//go:embed contracts/*.yaml monitoring/* completion/*
var bundled embed.FS

func main() { os.Exit(root.Main(bundled)) }
