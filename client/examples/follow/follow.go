// Follow prints the keys under a prefix and then every change, using ZeroMQ and no Quoral library
// (docs/guides/subscribe.md). On Debian, install libzmq3-dev. List port 2382 of every member. On a secured cluster, set
// QUORAL_CREDENTIALS.
//
//	go run follow.go /config/ tcp://127.0.0.1:2382
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/pebbe/zmq4"
)

const timeout = 10 * time.Second

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func subscribe(prefix string, endpoints []string) *zmq4.Socket {
	subscriber, err := zmq4.NewSocket(zmq4.SUB)
	check(err)
	if path := os.Getenv("QUORAL_CREDENTIALS"); path != "" {
		var credentials map[string]any
		text, err := os.ReadFile(path)
		check(err)
		check(json.Unmarshal(text, &credentials))
		key := func(name string) string { return fmt.Sprint(credentials["curve_"+name+"_key"]) }
		check(subscriber.ClientAuthCurve(key("server"), key("public"), key("secret")))
	}
	check(subscriber.SetRcvtimeo(timeout))
	check(subscriber.SetSubscribe("W" + strings.NewReplacer("%", "%25", "*", "%2A").Replace(prefix) + "*"))
	for _, endpoint := range endpoints {
		check(subscriber.Connect(endpoint))
	}
	return subscriber
}

// Replace handle with your own code.
func handle(kind, revision string, changes []string) {
	if kind == "state" { // forget all keys
		fmt.Println("state")
	}
	for i := 0; i < len(changes); i += 3 { // "put" or "delete", the key, the value
		fmt.Println(changes[i], changes[i+1], changes[i+2])
	}
	if revision != "" && kind != "progress" { // the keys equal the store's at this revision
		fmt.Println("revision", revision)
	}
}

// follow handles each message that continues the previous one. It returns if there is none within the timeout.
func follow(subscriber *zmq4.Socket) {
	for at, heard := "0", time.Now(); time.Since(heard) < timeout; {
		frames, err := subscriber.RecvMessage(0)
		if err != nil {
			return
		}
		if len(frames) == 2 { // a refusal
			fmt.Fprintln(os.Stderr, frames[1])
			continue
		}
		kind, link := frames[1], strings.Fields(frames[3])
		if link[0] <= at && at <= link[1] || kind == "state" && at == "0" {
			handle(kind, frames[2], frames[4:])
			at, heard = link[2], time.Now()
		}
	}
}

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: follow PREFIX ENDPOINT...")
	}
	for {
		subscriber := subscribe(os.Args[1], os.Args[2:])
		follow(subscriber)
		check(subscriber.Close())
		fmt.Fprintln(os.Stderr, "the keys may be out of date; subscribing again")
	}
}
