package main

import (
	"crypto"
	"crypto/elliptic"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A scenario starts as an ordinary, valid chain. Traits then change it.
type scenario struct {
	random                 *rand.Rand
	role                   string
	version                int
	leaf, root             *certificate
	intermediates          []*certificate // sent after the leaf
	trusted                []*certificate
	host                   string
	names                  [][]byte // the leaf's alternative names
	permitted, excluded    [][]byte // the name constraints of one CA
	allowedName, allowedCN string
	revoked                *certificate
	finally                []func() // steps that run after all traits
}

type trait struct {
	name  string
	apply func(s *scenario)
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func newScenario(random *rand.Rand, role string) *scenario {
	s := &scenario{random: random, role: role, version: pick(random, 12, 13), root: newCA("root", nil),
		host: pick(random, "db.corp.test", origin), names: [][]byte{dnsName("db.corp.test"), ipName(origin)}}
	s.trusted = []*certificate{s.root}
	s.leaf = newCertificate("member", s.root)
	s.leaf.key = pick(random, newKey, newKey, newKey, ed25519Key, leafRSAKey)()
	s.leaf.set(extendedKeyUsage, oids(serverAuth, clientAuth))
	for range pick(random, 0, 0, 1, 2) {
		s.addIntermediate()
	}
	s.later(s.writeNames)
	return s
}

func (s *scenario) later(step func())    { s.finally = append(s.finally, step) }
func (s *scenario) isServer() bool       { return s.role == roleCtl || s.role == rolePeerOut }
func (s *scenario) sent() []*certificate { return append([]*certificate{s.leaf}, s.intermediates...) }

// addIntermediate inserts a CA directly above the leaf.
func (s *scenario) addIntermediate() *certificate {
	s.leaf.issuer = newCA("intermediate"+strings.Repeat("+", len(s.intermediates)), s.leaf.issuer)
	s.intermediates = slices.Insert(s.intermediates, 0, s.leaf.issuer)
	return s.leaf.issuer
}

// intermediate returns the leaf's issuer, after making sure that this is not the root.
func (s *scenario) intermediate() *certificate {
	if s.leaf.issuer == s.root {
		return s.addIntermediate()
	}
	return s.leaf.issuer
}

func (s *scenario) anyCA() *certificate { return pick(s.random, s.root, s.leaf.issuer) }
func (s *scenario) anyOne() *certificate {
	return pick(s.random, s.root, s.leaf.issuer, s.leaf)
}

// addBeside puts `other` into the list that contains the CA `c`, before or after it.
func (s *scenario) addBeside(c, other *certificate) {
	list := &s.intermediates
	if c == s.root {
		list = &s.trusted
	}
	*list = slices.Insert(*list, pick(s.random, 0, 0, len(*list)), other)
}

// addTwin adds a changed copy of a CA. The original stays, so a valid chain remains.
func (s *scenario) addTwin(change func(twin *certificate)) {
	ca := s.anyCA()
	twin := ca.reissue()
	change(twin)
	s.addBeside(ca, twin)
}

// wantName gives the leaf the name `listed`, and makes the other side ask for `wanted`.
func (s *scenario) wantName(listed []byte, wanted string) {
	s.names, s.host = append(s.names, listed), wanted
	if !s.isServer() {
		s.allowedName = wanted
	}
}

func (s *scenario) permit(constraint, name []byte) {
	s.permitted, s.names = append(s.permitted, constraint), append(s.names, name)
}

func (s *scenario) exclude(constraint, name []byte) {
	s.excluded, s.names = append(s.excluded, constraint), append(s.names, name)
}

// withoutDNSNames leaves only the address. OpenSSL then applies DNS constraints to the common name.
func (s *scenario) withoutDNSNames() { s.names, s.host = [][]byte{ipName(origin)}, origin }

func (s *scenario) writeNames() {
	subtrees := func(tag byte, names [][]byte) (der []byte) {
		for _, one := range names {
			der = append(der, sequence(one)...)
		}
		if der == nil {
			return nil
		}
		return tagged(tag, der)
	}
	if _, isSet := s.leaf.extensions[subjectAltName]; !isSet {
		s.leaf.extensions[subjectAltName] = extension{sequence(s.names...), s.leaf.name.organization == ""}
	}
	if value := slices.Concat(subtrees(0xa0, s.permitted), subtrees(0xa1, s.excluded)); len(value) > 0 {
		s.anyCA().extensions[nameConstraints] = extension{sequence(value), s.random.IntN(2) == 0}
	}
}

func (s *scenario) usageOfRole() (wanted, other string) {
	if s.isServer() {
		return serverAuth, clientAuth
	}
	return clientAuth, serverAuth
}

var mappedRange = ipRange("::ffff:10.0.0.0", "ffff:ffff:ffff:ffff:ffff:ffff:ff00:0")

func requirePolicy(s *scenario, ofLeaf string) {
	for ca := s.intermediate(); ca != s.root && ca != nil; ca = ca.issuer {
		ca.set(policies, sequence(sequence(oid(privateExtension+".1"))))
	}
	s.leaf.issuer.extensions[policyConstraints] = extension{sequence(tagged(0x80, []byte{0})), true}
	s.leaf.set(policies, sequence(sequence(oid(privateExtension+ofLeaf))))
}

// OpenSSL refuses a chain with this trait, and Go ignores it. Quoral then waives that error, and must find any other.
var goOnly = trait{"nsCertType for email", func(s *scenario) {
	if _, isSet := s.leaf.extensions[nsCertType]; !isSet {
		s.leaf.set(nsCertType, bits(nsEmail))
	}
}}

// Go accepts a chain that has one of these traits.
var harmless = []trait{
	{"ordinary", func(s *scenario) {}},

	// Usages.
	{"leaf keyUsage for encryption only", func(s *scenario) {
		s.leaf.set(keyUsage, bits(pick[byte](s.random, keyEncipherment|dataEncipherment, keyAgreement)))
	}},
	{"leaf keyUsage for something else", func(s *scenario) {
		s.leaf.extensions[keyUsage] = extension{bits(pick[byte](s.random, nonRepudiation, keyCertSign, 0)), true}
	}},
	{"leaf keyUsage for signing", func(s *scenario) { s.leaf.set(keyUsage, bits(digitalSignature)) }},
	{"CA without keyUsage", func(s *scenario) { s.anyCA().set(keyUsage, nil) }},
	{"CA with an empty keyUsage", func(s *scenario) { s.anyCA().set(keyUsage, tagged(0x03, []byte{0})) }},
	{"any extended usage", func(s *scenario) { s.anyOne().set(extendedKeyUsage, oids(codeSigning, anyUsage)) }},
	{"no extended usage", func(s *scenario) { s.leaf.set(extendedKeyUsage, pick(s.random, nil, oids())) }},
	{"only the needed extended usage", func(s *scenario) {
		wanted, _ := s.usageOfRole()
		s.anyOne().extensions[extendedKeyUsage] = extension{oids(wanted), true}
	}},
	{"leaf nsCertType", func(s *scenario) { s.leaf.set(nsCertType, bits(pick[byte](s.random, nsClient, nsServer, nsEmail))) }},
	{"CA nsCertType", func(s *scenario) { s.anyCA().set(nsCertType, bits(nsEmailCA)) }},
	{"CA with an unreadable nsCertType", func(s *scenario) { s.anyCA().set(nsCertType, derNull) }},
	{"unknown extension", func(s *scenario) { s.anyOne().set(pick(s.random, privateExtension, "2.25.2147483647"), derNull) }},
	{"leaf is a CA", func(s *scenario) { s.leaf.set(basicConstraints, sequence(derTrue)) }},
	{"leaf with a path length", func(s *scenario) { s.leaf.set(basicConstraints, sequence(integer(0))) }},
	{"required policy", func(s *scenario) { requirePolicy(s, ".1") }},

	// Finding the issuer.
	{"leaf with its CA's subject", func(s *scenario) {
		s.leaf.set(authorityKeyID, nil)
		s.later(func() { s.leaf.name = s.leaf.signer().name })
	}},
	{"intermediate with the root's subject", func(s *scenario) {
		s.intermediate().name = s.root.name
		s.leaf.issuer.set(authorityKeyID, nil)
	}},
	{"no key identifiers", func(s *scenario) {
		s.leaf.set(authorityKeyID, nil)
		s.anyCA().set(subjectKeyID, nil)
	}},
	{"wrong authority key identifier", func(s *scenario) { s.leaf.set(authorityKeyID, sequence(tagged(0x80, []byte{1}))) }},
	{"wrong authority serial number", func(s *scenario) {
		s.leaf.set(authorityKeyID, sequence(tagged(0xa1, directoryName(s.root.name)), tagged(0x82, []byte{0})))
	}},
	{"CA twin with another key", func(s *scenario) {
		s.addTwin(func(twin *certificate) { twin.key = newKey() })
		for _, c := range s.sent() {
			c.set(authorityKeyID, nil)
		}
	}},
	{"expired CA twin", func(s *scenario) { s.addTwin((*certificate).expire) }},
	{"CA twin that is no CA", func(s *scenario) { s.addTwin(func(c *certificate) { c.set(basicConstraints, sequence()) }) }},
	{"CA twin for code signing", func(s *scenario) {
		s.addTwin(func(c *certificate) { c.set(extendedKeyUsage, oids(codeSigning)) })
	}},
	{"CA twin with name constraints", func(s *scenario) {
		s.addTwin(func(c *certificate) { c.set(nameConstraints, sequence(tagged(0xa0, sequence(dnsName("other.test"))))) })
	}},
	{"cross-signed by an unknown CA", func(s *scenario) {
		twin := s.anyCA().reissue()
		twin.issuer, twin.hash = newCA("unknown", nil), pick(s.random, crypto.SHA256, crypto.SHA1)
		s.intermediates = slices.Insert(s.intermediates, 0, twin)
	}},
	{"cross-signed by an expired root", func(s *scenario) {
		twin := s.intermediate().reissue()
		twin.issuer = newCA("old root", nil)
		twin.issuer.expire()
		s.intermediates, s.trusted = slices.Insert(s.intermediates, 0, twin), append(s.trusted, twin.issuer)
	}},
	{"only the cross-signer is trusted", func(s *scenario) {
		twin := s.root.reissue()
		twin.issuer = newCA("cross-signer", nil)
		s.intermediates, s.trusted = append(s.intermediates, s.root, twin), []*certificate{twin.issuer}
	}},
	{"CAs that sign each other", func(s *scenario) {
		twin := s.root.reissue()
		twin.issuer = s.intermediate()
		s.intermediates = append(s.intermediates, twin)
	}},
	{"intermediate as the anchor", func(s *scenario) { s.trusted = []*certificate{s.intermediate()} }},
	{"leaf as the anchor", func(s *scenario) { s.trusted = []*certificate{s.leaf} }},
	{"self-signed leaf as the anchor", func(s *scenario) {
		s.later(func() { s.trusted = append(s.trusted, s.leaf) })
		s.leaf.issuer = s.leaf.reissue()
		s.leaf.issuer.issuer = nil
	}},
	{"version 1 root", func(s *scenario) { s.root.version = 1 }},
	{"version 1 intermediate as the anchor", func(s *scenario) {
		s.intermediate().version, s.trusted = 1, []*certificate{s.intermediate()}
	}},
	{"root with a bad self-signature", func(s *scenario) { s.root.isForged = true }},
	{"root signed with SHA-1", func(s *scenario) { s.root.hash = crypto.SHA1 }},
	{"exact path length", func(s *scenario) { s.intermediate().set(basicConstraints, sequence(derTrue, integer(0))) }},
	{"shuffled chain", func(s *scenario) {
		s.addIntermediate()
		s.intermediates = append(s.intermediates, s.root, s.leaf.issuer, s.leaf)
		list := s.intermediates
		s.random.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	}},
	{"unrelated certificate in the chain", func(s *scenario) {
		extra := newCA("unrelated", nil)
		extra.expire()
		s.intermediates = slices.Insert(s.intermediates, 0, extra)
	}},

	// Keys and signatures.
	{"RSA CA", func(s *scenario) { s.leaf.issuer.key, s.leaf.pssSalt = caRSAKey(), pick(s.random, 0, 32) }},
	{"Ed25519 CA", func(s *scenario) { s.anyCA().key = ed25519Key() }},
	{"larger curve", func(s *scenario) { s.anyOne().key = ecdsaKey(pick(s.random, elliptic.P384(), elliptic.P521())) }},
	{"P-224 CA", func(s *scenario) { s.anyCA().key = ecdsaKey(elliptic.P224()) }},
	{"unusual time", func(s *scenario) {
		s.anyOne().notAfter = pick(s.random, tagged(0x17, []byte("4912310000Z")), tagged(0x18, []byte("20990101000000-0130")))
	}},
	{"longer digest", func(s *scenario) { s.leaf.hash = pick(s.random, crypto.SHA384, crypto.SHA512) }},
	{"serial number 0", func(s *scenario) { s.leaf.serial = 0 }},

	// Host names.
	{"no subject", func(s *scenario) { s.leaf.name = name{stringType: utf8String} }},
	{"wildcard", func(s *scenario) { s.wantName(dnsName("*.db.corp.test"), "m1.DB.corp.test") }},
	{"wildcard above one label", func(s *scenario) { s.wantName(dnsName("*.etcd"), "m1.etcd") }},
	{"underscore under a wildcard", func(s *scenario) { s.wantName(dnsName("*.corp.test"), "m_1.corp.test") }},
	{"underscore in a wildcard", func(s *scenario) { s.wantName(dnsName("*.my_db.corp.test"), "m1.my_db.corp.test") }},
	{"hyphen at the end of a label", func(s *scenario) { s.wantName(dnsName("*.db-.corp.test"), "m1.db-.corp.test") }},
	{"host with a trailing dot", func(s *scenario) { s.wantName(dnsName(pick(s.random, "m1.corp.test", "*.corp.test")), "m1.corp.test.") }},
	{"both with a trailing dot", func(s *scenario) { s.wantName(dnsName("m1.corp.test."), "m1.corp.test.") }},
	{"IPv6 address", func(s *scenario) { s.wantName(ipName("fd00::1"), "fd00:0::1") }},
	{"IPv4-mapped address", func(s *scenario) { s.wantName(ipName("::ffff:127.0.0.2"), "127.0.0.2") }},
	{"IPv4-mapped host", func(s *scenario) { s.wantName(ipName("127.0.0.2"), "::ffff:127.0.0.2") }},
	{"URI", func(s *scenario) {
		s.names = append(s.names, uriName(pick(s.random, "spiffe://corp.test/db", "https://u:p@a.corp.test:1/%20?%#x")))
	}},
	{"URI without a domain", func(s *scenario) {
		s.names = append(s.names, uriName(pick(s.random, "urn:uuid:1", "https://[::1]:1/", "https://10.0.0.1", "a/b")))
	}},
	{"allowed common name", func(s *scenario) { s.later(func() { s.allowedCN = s.leaf.name.common }) }},
	{"another certificate is revoked", func(s *scenario) { s.revoked = newCertificate("other", nil) }},

	// Name constraints.
	{"permitted names", func(s *scenario) {
		s.permit(dnsName(pick(s.random, "corp.test", ".CORP.test", "")), dnsName("*.a.corp.test"))
		s.permit(ipRange("127.0.0.0", "255.0.0.0"), ipName("127.255.0.1"))
	}},
	{"permitted range in mapped form", func(s *scenario) {
		s.permit(mappedRange, ipName("::ffff:10.0.0.1"))
		s.permit(ipRange("127.0.0.0", "255.0.0.0"), ipName(origin))
	}},
	{"names beside an exclusion", func(s *scenario) {
		s.exclude(dnsName("bad.corp.test"), dnsName("notbad.corp.test"))
		s.exclude(ipRange("10.0.0.0", "255.128.0.0"), ipName("10.128.0.0"))
	}},
	{"user name under constraints", func(s *scenario) {
		s.withoutDNSNames()
		s.leaf.name.common, s.permitted = "jane.doe", append(s.permitted, dnsName("corp.test"))
	}},
	{"subject email under constraints", func(s *scenario) {
		s.leaf.name.email = "jane@other.test"
		s.permit(emailName("corp.test"), emailName("jane@corp.test"))
	}},
	{"permitted mailbox", func(s *scenario) { s.permit(emailName("jane@corp.test"), emailName("jane@CORP.test")) }},
	{"email in a permitted subdomain", func(s *scenario) { s.permit(emailName("corp.test"), emailName("jane@a.corp.test")) }},
	{"URI in a permitted subdomain", func(s *scenario) { s.permit(uriName("corp.test"), uriName("spiffe://a.corp.test/x")) }},
}

// Go refuses most of these, or the answer depends on the role.
var others = []trait{
	// Signatures and trust.
	{"forged leaf", func(s *scenario) { s.leaf.isForged = true }},
	{"forged intermediate", func(s *scenario) { s.intermediate().isForged = true }},
	{"unknown root", func(s *scenario) {
		s.trusted, s.intermediates = []*certificate{newCA("other", nil)}, append(s.intermediates, s.root)
	}},
	{"root with another key", func(s *scenario) { s.trusted = []*certificate{newCA("root", nil)} }},
	{"missing intermediate", func(s *scenario) { s.intermediate(); s.intermediates = nil }},
	{"another leaf as the anchor", func(s *scenario) { s.trusted = []*certificate{s.leaf.reissue()} }},
	{"self-signed with the root's subject", func(s *scenario) {
		s.leaf.set(authorityKeyID, nil)
		s.later(func() { s.leaf.name, s.leaf.issuer = s.root.name, nil })
	}},
	{"issuer name in another encoding", func(s *scenario) {
		s.leaf.issuerName = func(n name) name { n.stringType = printableString; return n }
	}},
	{"issuer name in another case", func(s *scenario) {
		s.leaf.issuerName = func(n name) name { n.common = strings.ToUpper(n.common); return n }
	}},
	{"SHA-1 signature", func(s *scenario) { s.leaf.hash = crypto.SHA1 }},
	{"SHA-224 signature", func(s *scenario) { s.leaf.hash = crypto.SHA224 }},
	{"unusual PSS salt", func(s *scenario) { s.leaf.issuer.key, s.leaf.pssSalt = caRSAKey(), 21 }},
	{"RSA key of 1024 bits", func(s *scenario) { s.anyOne().key = weakRSAKey() }},

	// Validity.
	{"expired leaf", func(s *scenario) { s.leaf.expire() }},
	{"expired CA", func(s *scenario) { s.anyCA().expire() }},
	{"not yet valid", func(s *scenario) { s.anyOne().from = 24 * time.Hour }},
	{"expired in 1800, with a time zone", func(s *scenario) { s.anyOne().notAfter = tagged(0x18, []byte("18000101000000+0100")) }},
	{"time without seconds", func(s *scenario) { s.anyOne().notAfter = tagged(0x18, []byte("209901010000Z")) }},
	{"time with an offset of zero", func(s *scenario) { s.anyOne().notAfter = tagged(0x18, []byte("20990101000000+0000")) }},
	{"revoked", func(s *scenario) { s.revoked = pick(s.random, s.sent()...) }},

	// CA flags and path lengths.
	{"issuer is no CA", func(s *scenario) { s.anyCA().set(basicConstraints, sequence()) }},
	{"intermediate without basicConstraints", func(s *scenario) { s.intermediate().set(basicConstraints, nil) }},
	{"root without basicConstraints", func(s *scenario) { s.root.set(basicConstraints, nil) }},
	{"version 1 intermediate", func(s *scenario) { s.intermediate().version = 1 }},
	{"version 1 leaf", func(s *scenario) { s.leaf.version = 1 }},
	{"CA without keyCertSign", func(s *scenario) { s.anyCA().set(keyUsage, bits(digitalSignature|cRLSign)) }},
	{"path too long", func(s *scenario) { s.addIntermediate().issuer.set(basicConstraints, sequence(derTrue, integer(0))) }},
	{"self-issued CA beyond the path length", func(s *scenario) {
		ca := s.addIntermediate()
		ca.name = ca.issuer.name
		ca.issuer.set(basicConstraints, sequence(derTrue, integer(0)))
	}},

	// Usages and extensions.
	{"leaf for the other role", func(s *scenario) { _, other := s.usageOfRole(); s.leaf.set(extendedKeyUsage, oids(other)) }},
	{"CA for the other role", func(s *scenario) { _, other := s.usageOfRole(); s.anyCA().set(extendedKeyUsage, oids(other)) }},
	{"unknown extended usage", func(s *scenario) { s.anyOne().set(extendedKeyUsage, oids(privateExtension)) }},
	{"server gated crypto", func(s *scenario) { s.leaf.set(extendedKeyUsage, oids(serverGatedCrypto)) }},
	{"leaf with an unreadable nsCertType", func(s *scenario) { s.leaf.set(nsCertType, derNull) }},
	{"critical nsCertType", func(s *scenario) { s.leaf.extensions[nsCertType] = extension{bits(nsClient | nsServer), true} }},
	{"critical unknown extension", func(s *scenario) { s.anyOne().extensions[privateExtension] = extension{derNull, true} }},
	{"critical key identifier", func(s *scenario) { s.leaf.extensions[subjectKeyID] = extension{tagged(0x04, []byte{1}), true} }},
	{"unreadable extension", func(s *scenario) {
		s.anyOne().set(pick(s.random, keyUsage, extendedKeyUsage, basicConstraints, nameConstraints), derNull)
	}},
	{"keyUsage in the padding bits", func(s *scenario) { s.anyCA().set(keyUsage, tagged(0x03, []byte{7, cRLSign})) }},
	{"extension in BER", func(s *scenario) {
		s.anyCA().set(basicConstraints, pick(s.random, sequence([]byte{0x01, 1, 1}), []byte{0x30, 0x81, 3, 0x01, 1, 0xff},
			[]byte{0x30, 0x80, 0x01, 1, 0xff, 0, 0}))
	}},
	{"large number in an extension's identifier", func(s *scenario) { s.leaf.set("2.25.2147483648", derNull) }},
	{"large number in an extended usage", func(s *scenario) {
		s.leaf.set(extendedKeyUsage, oids(serverAuth, clientAuth, "2.25.2147483648"))
	}},
	{"duplicate extension", func(s *scenario) {
		s.leaf.set(privateExtension, derNull)
		s.leaf.repeated = privateExtension
	}},
	{"missing policy", func(s *scenario) { requirePolicy(s, ".2") }},
	{"missing policy in a leaf with its CA's subject", func(s *scenario) {
		ca := s.intermediate()
		// OpenSSL 3.0.19 leaks the constraints of a certificate that has no policies (policy_cache_new).
		ca.set(policies, sequence(sequence(oid(privateExtension+".1"))))
		ca.set(policyConstraints, sequence(tagged(0x80, []byte{1})))
		s.later(func() { s.leaf.name = s.leaf.signer().name })
	}},
	{"negative serial number", func(s *scenario) { s.anyOne().serial = -5 }},
	{"malformed unused certificate", func(s *scenario) {
		extra := newCA("unrelated", nil)
		extra.serial = -5
		s.intermediates = append(s.intermediates, extra)
	}},
	{"invalid PrintableString", func(s *scenario) { s.leaf.name.organization, s.leaf.name.stringType = "a_b", printableString }},

	// Host names.
	{"wrong host", func(s *scenario) { s.wantName(dnsName("a.corp.test"), pick(s.random, "b.corp.test", "127.0.0.9")) }},
	{"wildcard for another depth", func(s *scenario) { s.wantName(dnsName("*.etcd"), pick(s.random, "etcd", "a.b.etcd")) }},
	{"misplaced wildcard", func(s *scenario) {
		s.wantName(dnsName(pick(s.random, "m*.x.test", "m1.*.test", "*.*.test", "*")), pick(s.random, "m1.x.test", "m1"))
	}},
	{"only the name with a trailing dot", func(s *scenario) { s.wantName(dnsName("m1.x.test."), "m1.x.test") }},
	{"two trailing dots", func(s *scenario) { s.wantName(dnsName("m1.x.test"), "m1.x.test..") }},
	{"host with a leading dot", func(s *scenario) { s.wantName(dnsName("m1.x.test"), ".x.test") }},
	{"host with a leading hyphen", func(s *scenario) { s.wantName(dnsName("*.x.test"), "-m.x.test") }},
	{"name with a zero byte", func(s *scenario) { s.wantName(dnsName("m1.x.test\x00.corp.test"), "m1.x.test") }},
	{"address as a DNS name", func(s *scenario) { s.wantName(dnsName("127.0.0.9"), "127.0.0.9") }},
	{"host only in the common name", func(s *scenario) { s.leaf.name.common = s.host; s.leaf.set(subjectAltName, nil) }},
	{"member from another address", func(s *scenario) { s.names, s.host = [][]byte{ipName("10.9.9.9")}, "10.9.9.9" }},
	{"malformed alternative name", func(s *scenario) {
		s.names = append(s.names, pick(s.random, dnsName("bücher.test"), tagged(0x87, []byte{1, 2, 3}),
			uriName("https://a..test/"), uriName("https://a.test:x/"), uriName("https://a.test/%zz"), uriName(":a")))
	}},
	{"allowed name with a leading dot", func(s *scenario) {
		s.names, s.allowedName = append(s.names, dnsName("m1.x.test")), ".x.test"
	}},
	{"common name is not allowed", func(s *scenario) { s.allowedCN = "another" }},

	// Name constraints.
	{"DNS name is not permitted", func(s *scenario) {
		s.permit(dnsName("corp.test"), dnsName(pick(s.random, "notcorp.test", "*.test", "a.corp.test.")))
	}},
	{"excluded DNS name", func(s *scenario) { s.exclude(dnsName("bad.test"), dnsName(pick(s.random, "BAD.test", "a.bad.test"))) }},
	{"wildcard over an excluded name", func(s *scenario) { s.exclude(dnsName("bad.corp.test"), dnsName("*.corp.test")) }},
	{"address is not permitted", func(s *scenario) {
		s.permit(ipRange("127.0.0.0", "255.0.0.0"), ipName(pick(s.random, "128.0.0.1", "::1", "::ffff:127.0.0.3")))
	}},
	{"excluded address", func(s *scenario) { s.exclude(ipRange("10.0.0.0", "255.128.0.0"), ipName("10.127.0.1")) }},
	{"excluded address in mapped form", func(s *scenario) { s.exclude(ipRange("10.0.0.0", "255.0.0.0"), ipName("::ffff:10.0.0.1")) }},
	{"excluded range in mapped form", func(s *scenario) { s.exclude(mappedRange, ipName("::ffff:10.0.0.1")) }},
	{"email is not permitted", func(s *scenario) {
		s.permit(emailName(pick(s.random, "jane@x.test", ".x.test")), emailName("Jane@x.test"))
	}},
	{"email in an excluded subdomain", func(s *scenario) { s.exclude(emailName("bad.test"), emailName("a@a.bad.test")) }},
	{"URI is not permitted", func(s *scenario) { s.permit(uriName("corp.test"), uriName("https://corp.test@x.test/")) }},
	{"URI in an excluded subdomain", func(s *scenario) { s.exclude(uriName("bad.test"), uriName("https://a.bad.test/")) }},
	{"malformed name under constraints", func(s *scenario) {
		s.exclude(dnsName("bad.test"), pick(s.random, dnsName("a..corp.test"), emailName("jane"), uriName("urn:a")))
	}},
	{"malformed constraint", func(s *scenario) {
		s.excluded = append(s.excluded, pick(s.random, dnsName("bad.test."), ipRange("10.0.0.0", "255.0.255.0")))
	}},
	{"intermediate's name is not permitted", func(s *scenario) {
		ca := s.addIntermediate()
		ca.set(subjectAltName, sequence(dnsName("ca.bad.test")))
		ca.issuer.set(nameConstraints, sequence(tagged(0xa1, sequence(dnsName("bad.test")))))
	}},
	{"permitted subject", func(s *scenario) {
		s.permitted = append(s.permitted, directoryName(name{organization: "Example", stringType: utf8String}))
	}},
	{"subject is not permitted", func(s *scenario) {
		s.permitted = append(s.permitted, directoryName(name{organization: "Other", stringType: utf8String}))
	}},
}
