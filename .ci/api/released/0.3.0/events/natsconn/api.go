package natsconn

import (
	tls "crypto/tls"
	nats "github.com/nats-io/nats.go"
)

type Settings struct {
	Creds  string
	CA     string
	Cert   string
	Key    string
	Domain string
}

func (Settings) Or(defaults Settings) Settings                                           { panic(0) }
func (Settings) Validate() error                                                         { panic(0) }
func (Settings) TLSOption() nats.Option                                                  { panic(0) }
func (Settings) TLS(base *tls.Config) (c *tls.Config, err error)                         { panic(0) }
func (Settings) ClientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) { panic(0) }
