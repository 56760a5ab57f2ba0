package main

import (
	"embed"
	"os"
)

// bundled contains the example operations, the alert rules and the completion scripts. They are
// embedded here, because a package can embed only the files below its own directory.
//
//go:embed contracts/*.yaml monitoring/* completion/*
var bundled embed.FS

func main() { os.Exit(runProcess(bundled)) }
