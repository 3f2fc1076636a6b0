services:
  app: {image: "demo:1", security_opt: ["apparmor:strict"], cpu_shares: 512, deploy: {replicas: 0}}
