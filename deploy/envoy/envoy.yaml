# Balances each call over the nodes that are ready. Replace node-1 to node-3; one name with several addresses works too.
# Give the nodes a server.drain_delay of at least 3s, so that a health check sees them stop.
static_resources:
  listeners:
    - address: {socket_address: {address: 0.0.0.0, port_value: 3478}}
      filter_chains: &filters
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: ringward
                stream_idle_timeout: 3600s
                http_filters:
                  - name: router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: ringward
                      domains: ["*"]
                      # Only calls that no node has seen, so no write is applied twice.
                      retry_policy:
                        retry_on: connect-failure,refused-stream
                        num_retries: 2
                        host_selection_retry_max_attempts: 200 # failed nodes look idle, so most draws pick one of them
                        retry_host_predicate:
                          - name: another-node
                            typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}
                      routes: # without a timeout, which would end a Watch
                        - {match: {prefix: /, grpc: {}}, route: {cluster: grpc, timeout: 0s}}
                        - {match: {prefix: /}, route: {cluster: rest, timeout: 0s}}
    - address: {socket_address: {address: 0.0.0.0, port_value: 3476}}
      filter_chains: *filters

  clusters:
    - name: grpc
      circuit_breakers: &limits # by default, 1 024 open Watch streams would block all checks
        thresholds: [{max_connections: 30000, max_pending_requests: 30000, max_requests: 30000, max_retries: 30000}]
      common_lb_config: &only_healthy # by default, Envoy calls all nodes once fewer than half of them are healthy
        healthy_panic_threshold: {value: 0}
      type: STRICT_DNS
      lb_policy: LEAST_REQUEST
      connect_timeout: 2s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          # Pings end the streams of a frozen node, so that their clients resume on another.
          explicit_http_config: {http2_protocol_options: {connection_keepalive: {interval: 10s, timeout: 5s}}}
      health_checks:
        # Without an authority, Envoy sends the cluster's name, and a node refuses one that is not a valid host name.
        - grpc_health_check: {authority: ringward}
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          healthy_threshold: 1
          unhealthy_threshold: 2
      load_assignment:
        cluster_name: grpc
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: node-1, port_value: 3478}}}
              - endpoint: {address: {socket_address: {address: node-2, port_value: 3478}}}
              - endpoint: {address: {socket_address: {address: node-3, port_value: 3478}}}

    - name: rest
      circuit_breakers: *limits
      common_lb_config: *only_healthy
      type: STRICT_DNS
      lb_policy: LEAST_REQUEST
      connect_timeout: 2s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http_protocol_options: {}}
          common_http_protocol_options: {idle_timeout: 60s} # below the node's server.http.idle_timeout
      health_checks:
        - http_health_check: {path: /readyz, host: ringward}
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          healthy_threshold: 1
          unhealthy_threshold: 2
      load_assignment:
        cluster_name: rest
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: node-1, port_value: 3476}}}
              - endpoint: {address: {socket_address: {address: node-2, port_value: 3476}}}
              - endpoint: {address: {socket_address: {address: node-3, port_value: 3476}}}
