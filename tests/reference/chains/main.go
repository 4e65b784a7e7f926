// Command chains generates certificate chains with random properties, and judges each with a real handshake of Go's
// crypto/tls, configured as etcd configures it. It prints one JSON object for each chain.
//
//	chains SEED COUNT
//
// Every trait first appears alone, once in a client's chain and once in a server's. Every trait that Go may refuse then
// appears in a chain that OpenSSL refuses, so that a waived error cannot hide another one. COUNT chains with
// several traits follow. The seed determines the properties; the keys are new in every run.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
)

// A role says whose chain is verified, and by whom.
const (
	roleClient  = "client"   // a client's, by a member
	rolePeerIn  = "peer-in"  // a connecting member's, by the member that accepts the connection
	rolePeerOut = "peer-out" // an accepting member's, by the member that connects
	roleCtl     = "ctl"      // a member's, by the command-line client
)

var roles = []string{roleClient, rolePeerIn, rolePeerOut, roleCtl}

// The address that connections come from.
const origin = "127.0.0.1"

type result struct {
	Traits      []string `json:"traits"`
	Role        string   `json:"role"`
	Version     int      `json:"version"` // 12 or 13
	Host        string   `json:"host"`    // the name of a server; empty for a client
	AllowedName string   `json:"allowed_name"`
	AllowedCN   string   `json:"allowed_cn"`
	Chain       string   `json:"chain"`
	Key         string   `json:"key"`
	Trusted     string   `json:"trusted"`
	CRL         string   `json:"crl"`
	Barred      bool     `json:"barred"` // by the CRL or the allowed CN, whatever the chain is like
	Error       string   `json:"error"`  // empty if Go accepts the chain
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func encodePEM(label string, blocks ...[]byte) (text string) {
	for _, block := range blocks {
		text += string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: block}))
	}
	return text
}

// handshake returns the error of the side that verifies, or else that of the other side.
func handshake(server, client *tls.Config, serverVerifies bool) error {
	serverEnd, clientEnd := net.Pipe()
	run := func(conn *tls.Conn, end net.Conn, done chan<- error) {
		go func() {
			done <- conn.Handshake()
			io.Copy(io.Discard, end) // the pipe has no buffer, so the other side's last write needs a reader
		}()
	}
	atServer, atClient := make(chan error, 1), make(chan error, 1)
	run(tls.Server(buffered(serverEnd), server), serverEnd, atServer)
	run(tls.Client(buffered(clientEnd), client), clientEnd, atClient)
	serverError, clientError := <-atServer, <-atClient
	serverEnd.Close()
	clientEnd.Close()
	if serverVerifies && serverError != nil || clientError == nil {
		return serverError
	}
	return clientError
}

// bufferedConn never blocks in Write, so both sides can write at once, as they can on a socket.
type bufferedConn struct {
	net.Conn
	written chan struct{} // closed when the previous write is done
}

func buffered(conn net.Conn) net.Conn {
	done := make(chan struct{})
	close(done)
	return &bufferedConn{conn, done}
}

func (c *bufferedConn) Write(data []byte) (int, error) {
	previous, done, data := c.written, make(chan struct{}), slices.Clone(data)
	c.written = done
	go func() {
		<-previous
		c.Conn.Write(data)
		close(done)
	}()
	return len(data), nil
}

// checkLeaf applies what etcd's transport package checks after the chain. Names in DNS are taken not to resolve.
func (s *scenario) checkLeaf(state tls.ConnectionState) error {
	leaf := state.PeerCertificates[0]
	if s.isBarred() {
		return errors.New("revoked, or the common name is not allowed")
	}
	if s.allowedName != "" {
		if err := leaf.VerifyHostname(s.allowedName); err != nil {
			return err
		}
	}
	if s.role == rolePeerIn && len(leaf.IPAddresses)+len(leaf.DNSNames) > 0 {
		return leaf.VerifyHostname(origin)
	}
	return nil
}

func (s *scenario) isBarred() bool {
	isRevoked := func(c *certificate) bool { return s.revoked != nil && c.serial == s.revoked.serial }
	return slices.ContainsFunc(s.sent(), isRevoked) || s.allowedCN != "" && s.allowedCN != s.leaf.name.common
}

func (s *scenario) judge() error {
	pool := x509.NewCertPool()
	var skipped error // as in AppendCertsFromPEM, a certificate that cannot be parsed is not trusted
	for _, der := range encodeAll(s.trusted) {
		if parsed, err := x509.ParseCertificate(der); err != nil {
			skipped = err
		} else {
			pool.AddCert(parsed)
		}
	}
	own := &tls.Certificate{Certificate: encodeAll(s.sent()), PrivateKey: s.leaf.key}
	version := uint16(tls.VersionTLS12 + s.version - 12)
	server := &tls.Config{MaxVersion: version, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*own}}
	client := &tls.Config{RootCAs: pool, ServerName: s.host, VerifyConnection: s.checkLeaf}
	if !s.isServer() {
		server.Certificates = []tls.Certificate{plainServer}
		server.ClientAuth, server.ClientCAs, server.VerifyConnection = tls.RequireAndVerifyClientCert, pool, s.checkLeaf
		client = &tls.Config{InsecureSkipVerify: true}
		client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil }
	}
	if err := handshake(server, client, !s.isServer()); err != nil {
		return errors.Join(err, skipped)
	}
	return nil
}

func generate(random *rand.Rand, role string, chosen []trait) result {
	s := newScenario(random, role)
	out := result{Role: role, Traits: []string{}}
	for _, one := range chosen {
		one.apply(s)
		out.Traits = append(out.Traits, one.name)
	}
	for _, step := range s.finally {
		step()
	}
	if role == roleCtl { // it has no flags for these
		s.allowedName, s.allowedCN, s.revoked = "", "", nil
	}
	if err := s.judge(); err != nil {
		out.Error = err.Error()
	}
	if s.isServer() {
		out.Host = s.host
	}
	if s.revoked != nil {
		out.CRL = encodePEM("X509 CRL", revocationList(s.revoked))
	}
	out.Version, out.AllowedName, out.AllowedCN, out.Barred = s.version, s.allowedName, s.allowedCN, s.isBarred()
	out.Chain = encodePEM("CERTIFICATE", encodeAll(s.sent())...)
	out.Trusted = encodePEM("CERTIFICATE", encodeAll(s.trusted)...)
	out.Key = encodePEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(s.leaf.key)))
	return out
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: chains SEED COUNT")
		os.Exit(2)
	}
	random := rand.New(rand.NewPCG(must(strconv.ParseUint(os.Args[1], 10, 64)), 0))
	writer := bufio.NewWriter(os.Stdout)
	defer writer.Flush()
	emit := func(role string, chosen ...trait) {
		must(0, json.NewEncoder(writer).Encode(generate(random, role, chosen)))
	}
	all := slices.Concat(harmless, others)
	for _, one := range all {
		emit(pick(random, roleClient, rolePeerIn), one)
		emit(pick(random, roleCtl, rolePeerOut), one)
	}
	for _, one := range others {
		emit(pick(random, roles...), one, goOnly)
	}
	for range must(strconv.Atoi(os.Args[2])) {
		// Mostly harmless traits, so that a single fault has to be found among them.
		chosen := []trait{pick(random, all...)}
		for range 1 + random.IntN(4) {
			chosen = append(chosen, pick(random, pick(random, harmless, harmless, harmless, all)...))
		}
		random.Shuffle(len(chosen), func(i, k int) { chosen[i], chosen[k] = chosen[k], chosen[i] })
		emit(pick(random, roles...), chosen...)
	}
}
