http: {middlewares: {gzip: {compress: {}}}}
