package client

import (
	"bytes"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

// ReadKey reads a user's nkey seed from a key file or a credentials file. It ignores surrounding
// white space, and accepts the text encodings in which editors commonly save files. The caller
// should wipe the key pair after use.
func ReadKey(file string) (nkeys.KeyPair, error) {
	saved, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read key file: %w", err)
	}
	defer clear(saved)
	text, err := events.PlainText(saved)
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", file, err)
	}
	lines := bytes.Split(text, []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimSpace(lines[i])
	}
	text = bytes.Join(lines, []byte("\n"))
	defer clear(text)
	wrong := fmt.Errorf("key file %s: expected a user nkey seed (a line that starts with \"SU\")", file)
	key, err := nkeys.ParseDecoratedNKey(text)
	if err != nil {
		return nil, wrong
	}
	if pub, err := key.PublicKey(); err != nil || !nkeys.IsValidPublicUserKey(pub) {
		key.Wipe()
		return nil, wrong
	}
	return key, nil
}

// nkeyOption returns an option that authenticates with the key in a file. The file is read for each
// connection attempt, so no seed stays in memory and a rotated key is picked up. The caller must
// store the connection in conn after connecting.
func nkeyOption(file string, conn *atomic.Pointer[nats.Conn]) (nats.Option, error) {
	public, err := readPublicKey(file)
	if err != nil {
		return nil, err
	}
	return nats.Nkey(public, func(nonce []byte) ([]byte, error) {
		key, err := ReadKey(file)
		if err != nil {
			return nil, err
		}
		defer key.Wipe()
		// nats.go does not provide a callback for the public key, so update the public key here,
		// while the connection is locked. By this point nats.go has already read the old value, so
		// the first attempt after a key rotation fails, and the next one uses the new key.
		if current, err := key.PublicKey(); err == nil && conn.Load() != nil {
			conn.Load().Opts.Nkey = current
		}
		return key.Sign(nonce)
	}), nil
}

// credsOption returns an option that authenticates with the key in keyFile and its JWT in
// credsFile. Both files are read for each connection attempt.
func credsOption(credsFile, keyFile string) nats.Option {
	return nats.UserJWT(func() (string, error) {
		public, err := readPublicKey(keyFile)
		if err != nil {
			return "", err
		}
		return natsconn.ReadJWT(credsFile, public)
	}, func(nonce []byte) ([]byte, error) {
		key, err := ReadKey(keyFile)
		if err != nil {
			return nil, err
		}
		defer key.Wipe()
		return key.Sign(nonce)
	})
}

func readPublicKey(file string) (string, error) {
	key, err := ReadKey(file)
	if err != nil {
		return "", err
	}
	defer key.Wipe()
	return key.PublicKey()
}
