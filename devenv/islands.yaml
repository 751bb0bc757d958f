# For commands on the host, which cannot reach the islands under their names in the compose network.
client:
  islands:
    a: { server: "https://127.0.0.1:9341", bundle: out/client-1.pem }
    b: { server: "https://127.0.0.1:9342", bundle: out/island-b/client-1.pem }
