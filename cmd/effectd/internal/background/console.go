package background

import (
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/nodefile"
)

const consoleName = "console-address"

// ConsoleAddress returns the address that a data directory has recorded for its console (invariant
// B3), or "".
func ConsoleAddress(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, consoleName)) // most directories have no such file
	return strings.TrimSpace(string(text))
}

func recordConsole(dir, address string) error {
	return atomicfile.Write(filepath.Join(dir, consoleName), []byte(address+"\n"), 0o600)
}

// chooseConsole records a free address for the console of a new ledger. The port is not the default
// one, which other ledgers expect to get, and is below the range that outgoing connections use.
func chooseConsole(dir string) (err error) {
	for range 100 {
		address := "127.0.0.1:" + strconv.Itoa(30000+rand.IntN(2000))
		var l net.Listener
		if l, err = net.Listen("tcp", address); err == nil {
			_ = l.Close() // it only tested the port
			return recordConsole(dir, address)
		}
	}
	return err
}

// KeepConsole records the address of a running node's console. If another one is recorded, it warns
// instead.
func (n Node) KeepConsole(info nodefile.Info) error {
	at, err := url.Parse(info.LocalURL)
	if err != nil || at.Port() == "" {
		return err
	}
	switch recorded := ConsoleAddress(n.Home.Dir()); {
	case recorded == "":
		return recordConsole(n.Home.Dir(), "127.0.0.1:"+at.Port())
	case !strings.HasSuffix(recorded, ":"+at.Port()):
		n.Warn("warning: the console is at %s, where passkeys from its usual address %s do not work; when that address is free, restart the node with %s",
			info.LocalURL, recorded, hint.New("stop", "--data %s", n.Home.Dir()))
	}
	return nil
}
