// The sample application of `make test-real`. It serves requests on port 8080, counts and times them, and misbehaves
// as its flags say. A test makes a bad release by pushing a tag whose default arguments are such flags.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"
)

// The duration of a normal request. A busy emulated node delays requests by tenths of a second, which must not look like
// a release that is 1.5 times slower.
const baseLatency = time.Second

var (
	errorRatio    = flag.Float64("error-ratio", 0, "fail this share of requests, from 0 to 1, in a seeded random order")
	errorsAfter   = flag.Duration("errors-after", 0, "time to serve requests before --error-ratio applies")
	errorCode     = flag.Int("error-code", http.StatusInternalServerError, "the HTTP status of a failed request")
	hangRatio     = flag.Float64("hang-ratio", 0, "neither answer nor count this share of requests, from 0 to 1")
	extraLatency  = flag.Duration("extra-latency", 0, "make each request take this much longer")
	warmUp        = flag.Duration("warm-up", 0, "time after which --extra-latency ends; 0 means never")
	noMetrics     = flag.Bool("no-metrics", false, "export no series")
	startDelay    = flag.Duration("start-delay", 0, "time before the server listens")
	exitOnce      = flag.Bool("exit-once", false, "apply --exit-code only to the pod's first container, using a file in /state")
	allocateAfter = flag.Duration("allocate-after", 0, "time to serve requests before --allocate-mib applies")
	exitCode      = flag.Int("exit-code", -1, "exit with this code after --exit-after; -1 keeps running")
	exitAfter     = flag.Duration("exit-after", 0, "time to serve requests before --exit-code applies")
	allocate      = flag.Int("allocate-mib", 0, "use this much memory")
	unready       = flag.Bool("unready", false, "fail /ready with HTTP 503")
	health        = flag.String("health", "ok", "the status that /health reports")
	note          = flag.String("note", "", "append this text to a file in /state and print the file, instead of serving")
	target        = flag.String("target", "", "send the requests to this URL instead of this pod, and report them at /outcomes")
	smokeTest     = flag.String("smoke-test", "", "request this /health URL instead of serving, and exit with 7 unless it is ok")
)

var (
	started = time.Now()
	// Keeps the connections of concurrent requests, because opening one is costly under emulation.
	client = http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 100}}
	// A Service balances connections, so each request to --target opens its own.
	targetClient = http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	// Global, so that the garbage collector keeps it.
	allocated []byte

	// Guards random, requestsByCode, durationByCode and outcomes.
	mutex  sync.Mutex
	random = rand.New(rand.NewSource(1))
	// As in the Prometheus client libraries, a series appears with its first request.
	requestsByCode = map[int]int{}
	durationByCode = map[int]time.Duration{}
	// A character for each finished request to --target: '.' for a success, and 'x' for a failure.
	outcomes []byte
)

func main() {
	flag.Parse()
	if *note != "" {
		// The first note creates the file.
		notes, _ := os.ReadFile("/state/notes")
		notes = append(notes, *note...)
		if err := os.WriteFile("/state/notes", notes, 0o600); err != nil {
			log.Fatal(err)
		}
		fmt.Print(string(notes))
		return
	}
	if *smokeTest != "" {
		if body, err := get(*smokeTest); err != nil || !bytes.Contains(body, []byte(`"ok"`)) {
			log.Printf("smoke test failed: body %s, error %v", body, err)
			os.Exit(7)
		}
		return
	}
	// A ConfigMap sets this variable.
	if database := os.Getenv("DATABASE"); database == "missing" {
		log.Print("fatal: the database does not exist")
		os.Exit(6)
	} else if database != "" {
		log.Printf("connected to database %s", database)
	}
	runAfter(*allocateAfter, func() { allocated = bytes.Repeat([]byte{1}, *allocate<<20) })
	if *exitCode >= 0 && (!*exitOnce || os.Mkdir("/state/started", 0o700) == nil) {
		runAfter(*exitAfter, exit)
	}
	time.Sleep(*startDelay)
	// Traffic belongs to the workload and not to a release, so it is not a flag.
	if rate, _ := strconv.Atoi(os.Getenv("REQUESTS_PER_SECOND")); rate > 0 {
		go sendRequests(rate)
	}
	http.HandleFunc("/", serveRequest)
	http.HandleFunc("/metrics", serveMetrics)
	http.HandleFunc("/outcomes", serveOutcomes)
	http.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"status": %q}`, *health) })
	http.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if *unready {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe(":8080", nil))
}

// runAfter runs the action later or, without a delay, before the server starts.
func runAfter(delay time.Duration, action func()) {
	if delay == 0 {
		action()
	} else {
		time.AfterFunc(delay, action)
	}
}

func exit() {
	log.Print("fatal: DATABASE_URL is not set")
	os.Exit(*exitCode)
}

func serveRequest(w http.ResponseWriter, request *http.Request) {
	// The global generator leaves the seeded order of the errors as it is.
	if rand.Float64() < *hangRatio {
		<-request.Context().Done()
		return
	}
	received := time.Now()
	latency := baseLatency
	if *warmUp == 0 || time.Since(started) < *warmUp {
		latency += *extraLatency
	}
	time.Sleep(latency)
	mutex.Lock()
	defer mutex.Unlock()
	code := http.StatusOK
	if random.Float64() < *errorRatio && time.Since(started) >= *errorsAfter {
		code = *errorCode
	}
	requestsByCode[code]++
	durationByCode[code] += time.Since(received)
	w.WriteHeader(code)
}

func serveMetrics(w http.ResponseWriter, _ *http.Request) {
	if *noMetrics {
		return
	}
	mutex.Lock()
	defer mutex.Unlock()
	fmt.Fprintln(w, "# TYPE http_requests_total counter")
	for code, count := range requestsByCode {
		fmt.Fprintf(w, "http_requests_total{code=\"%d\"} %d\n", code, count)
	}
	fmt.Fprintln(w, "# TYPE http_request_duration_seconds summary")
	for code, count := range requestsByCode {
		fmt.Fprintf(w, "http_request_duration_seconds_sum{code=\"%d\"} %f\n", code, durationByCode[code].Seconds())
		fmt.Fprintf(w, "http_request_duration_seconds_count{code=\"%d\"} %d\n", code, count)
	}
}

// sendRequests stands in for the pod's users. It sends one batch per second, because timers are costly under emulation.
func sendRequests(rate int) {
	for range time.Tick(time.Second) {
		for range rate {
			// Concurrent, so that a slow release gets as many requests.
			if *target == "" {
				go get("http://127.0.0.1:8080/")
			} else {
				go requestTarget()
			}
		}
	}
}

func requestTarget() {
	outcome := byte('x')
	if response, err := targetClient.Get(*target); err != nil {
		log.Print(err)
	} else {
		response.Body.Close()
		if response.StatusCode == http.StatusOK {
			outcome = '.'
		}
	}
	mutex.Lock()
	defer mutex.Unlock()
	outcomes = append(outcomes, outcome)
}

func serveOutcomes(w http.ResponseWriter, _ *http.Request) {
	mutex.Lock()
	defer mutex.Unlock()
	w.Write(outcomes)
}

func get(url string) ([]byte, error) {
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}
